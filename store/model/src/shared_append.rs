//! An entry of an action buffer that its action may send before the store has written it.

use core::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use core::sync::atomic::{AtomicU8, AtomicU64};

use wire_message::ShardId;

use crate::{Append, Number};

/// The store writes the entry, or has written it.
const CLAIMED: u8 = 1;
/// The action has finished it.
const CONFIRMED: u8 = 2;
/// Its shard must hear of the confirmation.
const AWAITED: u8 = 4;
/// It is confirmed, but its batch must still reach the store.
const BARRIER: u8 = 8;

/// No position has all bits set.
const NO_POSITION: u64 = u64::MAX;

/// A new entry, shared by its shard, the store's writer and the buffer's reader.
///
/// Whichever of [`Self::claim`] and [`Self::confirm`] comes first decides whether it is written. So it is either never
/// stored, or stored and then released.
#[derive(Debug)]
pub struct SharedAppend {
    /// The content.
    pub append: Append,
    /// The shard that offers it to its action. `None` if the reader hears of it only from the store.
    pub offered_by: Option<ShardId>,
    position: AtomicU64,
    flags: AtomicU8,
}

/// What the reader must do for an entry that it has finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// Whether the store must delete it.
    pub needs_release: bool,
    /// The shard to wake.
    pub awaited_by: Option<ShardId>,
}

impl SharedAppend {
    /// An entry without a position.
    #[must_use]
    pub const fn new(append: Append, offered_by: Option<ShardId>) -> Self {
        Self {
            append,
            offered_by,
            position: AtomicU64::new(NO_POSITION),
            flags: AtomicU8::new(0),
        }
    }

    /// The position that the reader has given it.
    #[must_use]
    pub fn position(&self) -> Option<Number> {
        let position = self.position.load(Acquire);
        (position != NO_POSITION).then_some(Number(position))
    }

    /// Whether its place in the buffer is decided, by the reader or by the store.
    #[must_use]
    pub fn is_placed(&self) -> bool {
        self.position().is_some() || self.flags.load(Acquire) & CLAIMED != 0
    }

    /// Sets its position. The reader calls it once, before the store claims the entry.
    pub fn place(&self, position: Number) {
        self.position.store(position.0, Release);
    }

    /// Takes the entry for the store. Returns false if it is confirmed, and must not be written.
    #[must_use]
    pub fn claim(&self) -> bool {
        self.flags.fetch_or(CLAIMED, AcqRel) & CONFIRMED == 0
    }

    /// Marks it as finished by its action. If it `is_barrier`, it is not written either, but its batch is durable only with the
    /// deletions of the entries that were finished before.
    #[must_use]
    pub fn confirm(&self, is_barrier: bool) -> Confirmation {
        let barrier = if is_barrier { BARRIER } else { 0 };
        let flags = self.flags.fetch_or(CONFIRMED | barrier, AcqRel);
        Confirmation {
            needs_release: flags & CLAIMED != 0,
            awaited_by: self.offered_by.filter(|_| flags & AWAITED != 0),
        }
    }

    /// Whether its action has finished it.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.flags.load(Acquire) & CONFIRMED != 0
    }

    /// Whether its shard may drop it from its batch.
    #[must_use]
    pub fn needs_no_store(&self) -> bool {
        self.flags.load(Acquire) & (CONFIRMED | BARRIER) == CONFIRMED
    }

    /// Has a later confirmation wake its shard. Returns false if it is confirmed already.
    #[must_use]
    pub fn await_confirmation(&self) -> bool {
        self.flags.fetch_or(AWAITED, AcqRel) & CONFIRMED == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UnixMillis;

    const SHARD: Option<ShardId> = Some(ShardId(2));

    fn entry() -> SharedAppend {
        let append = Append {
            action: "a".into(),
            order_key: 0,
            created: UnixMillis(0),
            rule: "r".into(),
            output: Box::default(),
        };
        SharedAppend::new(append, SHARD)
    }

    #[test]
    fn an_entry_is_released_exactly_if_it_is_written() {
        let (early, late) = (entry(), entry());
        assert!(!early.confirm(false).needs_release && !early.claim());
        assert!(late.claim() && late.confirm(false).needs_release);
    }

    #[test]
    fn a_shard_either_sees_the_confirmation_or_is_woken() {
        let (early, late) = (entry(), entry());
        assert_eq!(early.confirm(false).awaited_by, None);
        assert!(!early.await_confirmation() && late.await_confirmation());
        assert_eq!(late.confirm(false).awaited_by, SHARD);
    }
}
