//! Persistence of relay obligations. Each is the name of an empty queue, which earlier versions discard.

use cluster_link::NodeId;
use store_model::{Number, Operation, StoredSession};
use wire_message::{ClientId, Instant};

use crate::clients::Clients;
use crate::engine::Engine;
use crate::engine::cluster::link::UNHEARD_MAX;

/// No client has such an id, \[v5 1.5.4-2\]. The node follows, and when sessions have left first and last.
const NAME: &str = "\0debt/";

/// A relay obligation of an earlier run, for a node that has no number yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecoveredObligation {
    node: NodeId,
    left: (u64, u64),
    record: Number,
    read_at: Instant,
}

impl RecoveredObligation {
    fn parse(name: &str, record: Number, read_at: Instant) -> Option<Self> {
        let mut parts = name.strip_prefix(NAME)?.split('/');
        Some(Self {
            node: NodeId::parse(parts.next()?)?,
            left: (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?),
            record,
            read_at,
        })
    }
}

impl Clients {
    /// Writes a relay obligation down, before the session for which it is made is removed.
    pub(super) fn write_relay(&mut self, record: Number, node: NodeId, (from, until): (u64, u64)) {
        if self.store.journal().can_write() {
            let name = format!("{NAME}{node}/{from}/{until}");
            self.name_queue(record, ClientId::new(&name), true);
        }
    }

    pub(super) fn remove_relay(&mut self, session: Number) {
        if self.store.journal().can_write() {
            self.store.push(Operation::DropSession { session });
        }
    }
}

impl Engine {
    /// Takes a relay obligation of an earlier run back, on whatever shard; false if the session is none.
    pub(crate) fn restore_relay(&mut self, stored: &StoredSession, now: Instant) -> bool {
        let relay = RecoveredObligation::parse(stored.client.as_str(), stored.number, now);
        let relay = relay.filter(|_| self.info.epochs.is_in_cluster());
        self.cluster.recovered_relays.extend(relay);
        relay.is_some()
    }

    /// Relay obligations of an earlier run count from when their nodes are known, and are forgotten if they never are.
    pub(crate) fn resume_relays(&mut self, now: Instant) {
        for relay in core::mem::take(&mut self.cluster.recovered_relays) {
            match self.cluster.members.peer(relay.node) {
                Some(peer) => self.add_relay(peer, relay.left),
                None if now.since(relay.read_at) >= UNHEARD_MAX => {}
                None => {
                    self.cluster.recovered_relays.push(relay);
                    continue;
                }
            }
            self.clients.remove_relay(relay.record);
        }
    }
}
