//! The addresses from which the clients of offline sessions were last connected.

use core::net::{IpAddr, Ipv6Addr};
use core::num::NonZeroU32;

use crate::key::SessionKey;
use crate::limits::LAST_ADDRESSES_MAX;

/// A direct-mapped cache by session index, so that an offline session takes no more memory.
#[derive(Debug, Default)]
pub(crate) struct LastAddresses {
    /// The session index plus one, and the address.
    slots: Vec<Option<(NonZeroU32, Ipv6Addr)>>,
}

impl LastAddresses {
    /// Records the address of a session that goes offline.
    pub(crate) fn insert(&mut self, key: SessionKey, address: IpAddr) {
        if self.slots.len() <= slot(key) {
            self.slots.resize((slot(key) + 1).next_power_of_two(), None);
        }
        let address = match address {
            IpAddr::V4(it) => it.to_ipv6_mapped(),
            IpAddr::V6(it) => it,
        };
        self.slots[slot(key)] = Some((NonZeroU32::MIN.saturating_add(key.index()), address));
    }

    /// Forgets the address of a session that resumes or ends.
    pub(crate) fn remove(&mut self, key: SessionKey) {
        if self.of(key).is_some() {
            self.slots[slot(key)] = None;
        }
    }

    pub(crate) fn of(&self, key: SessionKey) -> Option<IpAddr> {
        let (index, address) = (*self.slots.get(slot(key))?)?;
        (index.get() - 1 == key.index()).then(|| address.to_canonical())
    }
}

fn slot(key: SessionKey) -> usize {
    key.index() as usize % LAST_ADDRESSES_MAX
}

#[cfg(test)]
mod tests {
    use shard_table::Slab;

    use super::*;
    use crate::key::OfSession;

    #[test]
    fn a_replaced_address_is_unknown_and_never_that_of_another_session() {
        let mut sessions = Slab::<(), OfSession>::new();
        let keys: Vec<_> = (0..=LAST_ADDRESSES_MAX)
            .map(|_| sessions.insert(()))
            .collect();
        let (first, last) = (keys[0], keys[LAST_ADDRESSES_MAX]);
        let [v4, v6] = ["192.0.2.1", "2001:db8::1"].map(|it| it.parse::<IpAddr>().unwrap());
        let mut addresses = LastAddresses::default();
        addresses.insert(first, v4);
        assert_eq!([first, last].map(|it| addresses.of(it)), [Some(v4), None]);
        addresses.insert(last, v6);
        addresses.remove(first);
        assert_eq!([first, last].map(|it| addresses.of(it)), [None, Some(v6)]);
        addresses.remove(last);
        assert_eq!(addresses.of(last), None);
    }
}
