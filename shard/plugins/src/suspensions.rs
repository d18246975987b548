//! The clients whose calls keep running out of fuel. Only their own calls are suspended.

use core::net::IpAddr;
use std::collections::BTreeMap;

use shard_rules::Client;
use wire_message::Seed;

use crate::instance::Export;
use crate::limits::{EXHAUSTION_EXPIRY_MS, EXHAUSTIONS_MAX, SUSPENSION_MS, TRACKED_CLIENTS_MAX};

/// The client on whose behalf a hook is called.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requester<'a> {
    pub(crate) client: &'a Client<'a>,
    /// The password of a login, or empty. Part of the key, because an unauthenticated client ID or username can be forged.
    pub(crate) password: &'a [u8],
}

/// The hook, the address, and a hash of the credentials. A collision can only affect a client at the same address.
type Key = (usize, Option<IpAddr>, [u64; 3]);

/// Calls in a row that ran out of fuel.
#[derive(Clone, Copy, Debug)]
struct Exhaustions {
    count: u32,
    last_ms: i64,
}

/// The fuel exhaustions of one instance, by hook and client. Calls cost nothing here while there
/// are none.
#[derive(Debug, Default)]
pub(crate) struct Suspensions {
    exhaustions: BTreeMap<Key, Exhaustions>,
    swept_ms: i64,
}

impl<'a> Requester<'a> {
    /// A client that is connected.
    pub(crate) const fn connected(client: &'a Client<'a>) -> Self {
        let password = &[];
        Self { client, password }
    }

    fn key(self, export: Export) -> Key {
        let Self { client, password } = self;
        let username = client.username.unwrap_or_default();
        let names = [client.id.as_bytes(), username.as_bytes(), password];
        let address = client.peer.map(|peer| peer.ip());
        (export.index(), address, names.map(|it| Seed(0).hash(it)))
    }
}

impl Suspensions {
    /// Whether this call is to fail without running.
    pub(crate) fn is_active(&mut self, export: Export, who: Requester<'_>, now_ms: i64) -> bool {
        !self.exhaustions.is_empty() && self.look_up(export, who, now_ms)
    }

    /// The slow path of `is_active`, which also removes expired counts.
    fn look_up(&mut self, export: Export, who: Requester<'_>, now_ms: i64) -> bool {
        let is_within = |span_ms, since_ms| (0..span_ms).contains(&(now_ms - since_ms));
        if !is_within(SUSPENSION_MS, self.swept_ms) {
            self.swept_ms = now_ms;
            self.exhaustions
                .retain(|_, it| is_within(EXHAUSTION_EXPIRY_MS, it.last_ms));
        }
        let exhaustions = self.exhaustions.get(&who.key(export));
        exhaustions
            .is_some_and(|it| it.count >= EXHAUSTIONS_MAX && is_within(SUSPENSION_MS, it.last_ms))
    }

    /// Notes a call that has ended within its fuel.
    pub(crate) fn clear(&mut self, export: Export, who: Requester<'_>) {
        if !self.exhaustions.is_empty() {
            self.exhaustions.remove(&who.key(export));
        }
    }

    /// Notes a call that has run out of fuel.
    pub(crate) fn record_exhaustion(&mut self, export: Export, who: Requester<'_>, last_ms: i64) {
        let key = who.key(export);
        let before = self.exhaustions.remove(&key).map_or(0, |it| it.count);
        if self.exhaustions.len() < TRACKED_CLIENTS_MAX {
            let count = before.saturating_add(1);
            self.exhaustions.insert(key, Exhaustions { count, last_ms });
        }
    }
}
