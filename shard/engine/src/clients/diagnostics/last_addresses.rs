//! The addresses from which the clients of offline sessions were last connected.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::BTreeMap;

use crate::key::SessionKey;

/// At most one address per offline session, by its index. Connected clients have no entry.
///
/// The two families are apart, because that halves the memory of an IPv4 entry.
#[derive(Debug, Default)]
pub(crate) struct LastAddresses {
    v4: BTreeMap<u32, Ipv4Addr>,
    v6: BTreeMap<u32, Ipv6Addr>,
}

impl LastAddresses {
    /// Records the address of a session that goes offline.
    pub(crate) fn insert(&mut self, key: SessionKey, address: IpAddr) {
        match address {
            IpAddr::V4(address) => _ = self.v4.insert(key.index(), address),
            IpAddr::V6(address) => _ = self.v6.insert(key.index(), address),
        }
    }

    /// Forgets the address of a session that resumes or ends.
    pub(crate) fn remove(&mut self, key: SessionKey) {
        self.v4.remove(&key.index());
        self.v6.remove(&key.index());
    }

    pub(crate) fn of(&self, key: SessionKey) -> Option<IpAddr> {
        let v4 = self.v4.get(&key.index()).copied().map(IpAddr::V4);
        v4.or_else(|| self.v6.get(&key.index()).copied().map(IpAddr::V6))
    }
}
