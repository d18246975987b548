//! When a session began and whose it is, in one word, so that an offline session needs no memory for its user name.

use wire_message::{Instant, Seed};

/// The low bits of a time in milliseconds. They repeat after 34 years, so the present supplies the others.
const TIME_BITS: u32 = 40;
const TIME_MAX: u64 = (1 << TIME_BITS) - 1;

/// Bits for the hash of a user name. A given other name has the same one with a chance of one in eight million.
const NAME_BITS: u32 = u64::BITS - TIME_BITS - 1;

/// The user that a session belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The seeded hash of the user name; never zero.
    name: u64,
    /// Whether the name is that of an account, and so the same at each login.
    pub(crate) is_account: bool,
}

impl Owner {
    /// The owner with this user name. A session without one has no owner.
    pub(crate) fn of(username: Option<&str>, is_account: bool, seed: Seed) -> Option<Self> {
        let hash = seed.hash(username.filter(|it| !it.is_empty())?.as_bytes());
        let name = (hash >> (u64::BITS - NAME_BITS)).max(1);
        Some(Self { name, is_account })
    }

    pub(crate) fn has_name_of(self, other: Option<Self>) -> bool {
        other.is_some_and(|it| it.name == self.name)
    }
}

/// From the high bits to the low ones: the owner's name, whether it is an account, and the time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin(u64);

impl Origin {
    pub(crate) fn new(created_at: Instant, owner: Option<Owner>) -> Self {
        let mut origin = Self(created_at.as_millis() & TIME_MAX);
        origin.set_owner(owner);
        origin
    }

    /// When the session began, or was loaded after a restart or a leader change.
    pub(crate) const fn created_at(self, now: Instant) -> Instant {
        let latest = now.as_millis() + TIME_MAX / 2;
        Instant::from_millis(latest.saturating_sub(latest.wrapping_sub(self.0) & TIME_MAX))
    }

    pub(crate) fn owner(self) -> Option<Owner> {
        let bits = self.0 >> TIME_BITS;
        (bits != 0).then_some(Owner {
            name: bits >> 1,
            is_account: bits & 1 == 1,
        })
    }

    pub(crate) fn set_owner(&mut self, owner: Option<Owner>) {
        let bits = owner.map_or(0, |it| (it.name << 1) | u64::from(it.is_account));
        self.0 = (bits << TIME_BITS) | (self.0 & TIME_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_and_the_time_do_not_overlap() {
        let created_at = Instant::from_millis(2 * TIME_MAX + 1);
        let now = created_at + core::time::Duration::from_mins(1);
        let mut origin = Origin::new(created_at, None);
        let owner = |name, is_account| Some(Owner { name, is_account });
        for owner in [owner((1 << NAME_BITS) - 1, true), owner(1, false), None] {
            origin.set_owner(owner);
            assert_eq!(
                (origin.owner(), origin.created_at(now)),
                (owner, created_at)
            );
        }
    }
}
