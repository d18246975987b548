//! The addresses from which the clients of offline sessions were last connected.

use core::net::IpAddr;

use crate::key::SessionKey;
use crate::limits::LAST_ADDRESSES_MAX;

/// A direct-mapped cache by session index, so that an offline session takes no more memory.
#[derive(Debug, Default)]
pub(crate) struct LastAddresses {
    slots: Vec<Option<(u32, IpAddr)>>,
}

impl LastAddresses {
    /// Records the address of a session that goes offline.
    pub(crate) fn insert(&mut self, key: SessionKey, address: IpAddr) {
        if self.slots.len() <= slot(key) {
            self.slots.resize((slot(key) + 1).next_power_of_two(), None);
        }
        self.slots[slot(key)] = Some((key.index(), address));
    }

    /// Forgets the address of a session that resumes or ends.
    pub(crate) fn remove(&mut self, key: SessionKey) {
        if self.of(key).is_some() {
            self.slots[slot(key)] = None;
        }
    }

    pub(crate) fn of(&self, key: SessionKey) -> Option<IpAddr> {
        let (index, address) = (*self.slots.get(slot(key))?)?;
        (index == key.index()).then_some(address)
    }
}

fn slot(key: SessionKey) -> usize {
    key.index() as usize % LAST_ADDRESSES_MAX
}
