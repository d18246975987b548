//! The path of new buffer entries from the shards to the bridges, and of the confirmations back. It bypasses the store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rtrb::{Consumer, Producer, RingBuffer};
use shard_engine::Engine;
use store_model::SharedAppend;
use store_rocks::Wake;
use wire_message::ShardId;

use crate::limits::OFFERS_MAX;
use crate::mailbox::Notifier;

/// The bridges' end. It is thread-safe.
pub struct Offers {
    rings: Mutex<Vec<Consumer<Arc<SharedAppend>>>>,
    notifier: Notifier,
    /// For each shard, whether it has new confirmations.
    shards: Vec<(Arc<AtomicBool>, Arc<dyn Wake>)>,
}

impl Offers {
    /// Creates both ends for the shards that `wakers` wake.
    pub(crate) fn new(wakers: &[Arc<dyn Wake>], notifier: Notifier) -> (Self, Vec<OfferSender>) {
        let (mut rings, mut shards, mut senders) = (Vec::new(), Vec::new(), Vec::new());
        for waker in wakers {
            let ((ring, consumer), flag) = (RingBuffer::new(OFFERS_MAX), Arc::default());
            rings.push(consumer);
            shards.push((Arc::clone(&flag), Arc::clone(waker)));
            senders.push(OfferSender {
                ring,
                notifier: notifier.clone(),
                has_confirmations: flag,
            });
        }
        let offers = Self {
            rings: Mutex::new(rings),
            notifier,
            shards,
        };
        (offers, senders)
    }

    /// Signals each new offer. An edge-triggered poll need not reset it.
    #[must_use]
    pub fn notifier(&self) -> Notifier {
        self.notifier.clone()
    }

    /// Moves the offered entries to `entries`, those of each shard in their order.
    pub fn receive(&self, entries: &mut Vec<Arc<SharedAppend>>) {
        for ring in &mut *self.rings.lock().unwrap_or_else(PoisonError::into_inner) {
            entries.extend(ring.read_chunk(ring.slots()).into_iter().flatten());
        }
    }

    /// Tells a shard that an entry which it awaits is confirmed.
    pub fn wake(&self, shard: ShardId) {
        let (has_confirmations, waker) = &self.shards[shard.index()];
        if !has_confirmations.swap(true, Ordering::AcqRel) {
            waker.wake();
        }
    }
}

impl core::fmt::Debug for Offers {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Offers").finish_non_exhaustive()
    }
}

/// A shard's end.
#[derive(Debug)]
pub(crate) struct OfferSender {
    ring: Producer<Arc<SharedAppend>>,
    notifier: Notifier,
    has_confirmations: Arc<AtomicBool>,
}

impl OfferSender {
    /// Passes on the engine's new entries, as far as the ring has room.
    pub(crate) fn send(&mut self, engine: &mut Engine) {
        let mut has_sent = false;
        while !self.ring.is_full()
            && let Some(entry) = engine.next_offer()
        {
            has_sent |= self.ring.push(entry).is_ok();
        }
        if has_sent {
            self.notifier.notify();
        }
    }

    pub(crate) fn has_confirmations(&self) -> bool {
        self.has_confirmations.load(Ordering::Acquire)
    }

    /// Like [`Self::has_confirmations`], and only a later confirmation counts from now on.
    pub(crate) fn take_confirmations(&self) -> bool {
        self.has_confirmations() && self.has_confirmations.swap(false, Ordering::AcqRel)
    }
}
