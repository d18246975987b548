//! Finds the proxied connections of gateways by client ID, for datagrams that come from a new address.
//!
//! Gateway commands do not find one by an ID that an authenticator assigns, or with isolated tenants.

use std::collections::BTreeMap;

use wire_message::ClientId;

use crate::key::ConnectionKey;

/// One entry per proxied gateway connection. Devices of different tenants may share an ID.
#[derive(Debug, Default)]
pub(super) struct Devices {
    by_client: BTreeMap<Box<str>, Vec<ConnectionKey>>,
    by_key: BTreeMap<ConnectionKey, ClientId>,
}

impl Devices {
    pub(super) fn insert(&mut self, key: ConnectionKey, client: &ClientId) {
        self.by_client
            .entry(client.as_str().into())
            .or_default()
            .push(key);
        self.by_key.insert(key, client.clone());
    }

    pub(super) fn remove(&mut self, key: ConnectionKey) {
        if let Some(client) = self.by_key.remove(&key)
            && let Some(keys) = self.by_client.get_mut(client.as_str())
        {
            keys.retain(|other| *other != key);
            if keys.is_empty() {
                self.by_client.remove(client.as_str());
            }
        }
    }

    pub(super) fn find(&self, client: &str) -> &[ConnectionKey] {
        self.by_client.get(client).map_or(&[], Vec::as_slice)
    }
}
