//! The tables of a shard's gateways. They allocate nothing until there is a client.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use shard_engine::{ConnectionKey, ListenerId};
use shard_gateway::Effects;
use shard_table::Slab;
use wire_message::{Instant, Map, Seed, ShardId};

use super::{Peer, PeerKey, Sender, Timer};
use crate::by_connection::ByConnection;

/// Where the datagrams of an address go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerLocation {
    Local(PeerKey),
    /// To another shard. Only the address's origin has such an entry.
    Forwarded(ShardId),
}

/// Datagram peers, and the timers of all translators.
pub(crate) struct Gateways {
    pub(crate) peers: Slab<Box<Peer>, Peer>,
    /// By [`Sender::key`].
    pub(crate) addresses: Map<(u16, SocketAddr), PeerLocation>,
    pub(crate) by_connection: ByConnection<PeerKey>,
    /// Per listener, the peers that most recently lacked an accepted connection, oldest first.
    pub(crate) pending: BTreeMap<ListenerId, VecDeque<PeerKey>>,
    pub(crate) timers: Timers,
    pub(crate) send_queue: SendQueue,
    /// DTLS handshakes begun in this turn.
    pub(crate) hellos: usize,
    /// Empty between calls.
    pub(crate) effects: Effects,
}

/// Datagrams for which the driver had no room.
#[derive(Debug, Default)]
pub(crate) struct SendQueue {
    pub(crate) datagrams: VecDeque<(Sender, Vec<u8>)>,
    /// Their total size, including per-entry overhead.
    pub(crate) bytes: usize,
}

/// Deadlines, at most one per peer or stream. Each owner stores its deadline in its `armed` field.
#[derive(Debug, Default)]
pub(crate) struct Timers(BTreeSet<(Instant, Timer)>);

impl Default for Gateways {
    fn default() -> Self {
        Self {
            peers: Slab::new(),
            addresses: Map::with_hasher(Seed(shard_tls::random())),
            by_connection: ByConnection::default(),
            pending: BTreeMap::new(),
            timers: Timers::default(),
            send_queue: SendQueue::default(),
            hellos: 0,
            effects: Effects::default(),
        }
    }
}

impl Gateways {
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        if self.timers.0.is_empty() {
            return None;
        }
        self.timers.0.first().map(|(due, _)| *due)
    }

    /// Stages MQTT bytes for a connection's translator. Returns whether nothing was staged before.
    pub(crate) fn stage(
        &mut self,
        connection: ConnectionKey,
        bytes: &[u8],
        packet_id: Option<(usize, [u8; 2])>,
        spare: &mut Vec<Vec<u8>>,
    ) -> bool {
        let key = self.by_connection.get_mut(connection);
        let Some(peer) = key.and_then(|key| self.peers.get_mut(*key)) else {
            return false;
        };
        if let Some(candidate) = peer.candidate_at(connection) {
            candidate.staged.extend_from_slice(bytes);
            return candidate.staged.len() == bytes.len();
        }
        let device = peer.device.as_mut();
        device.is_some_and(|device| device.stage(bytes, packet_id, spare))
    }

    /// Records that the engine has closed a connection. This runs while engine outputs are being performed, so
    /// notifying the translator is deferred to its timer.
    pub(crate) fn disconnect(&mut self, connection: ConnectionKey, now: Instant) {
        if let Some(key) = self.by_connection.remove(connection)
            && let Some(peer) = self.peers.get_mut(*key)
        {
            if let Some(candidate) = peer.candidate_at(connection) {
                candidate.connection = None;
            } else {
                (peer.connection, peer.is_closed) = (None, true);
            }
            self.timers.arm((*key).into(), &mut peer.armed, Some(now));
        }
    }
}

impl Timers {
    /// Arms a timer for `due`, unless it is already armed for an earlier time.
    pub(crate) fn arm(&mut self, timer: Timer, armed: &mut Option<Instant>, due: Option<Instant>) {
        if let Some(due) = due.filter(|due| armed.is_none_or(|armed| *due < armed)) {
            self.disarm(timer, armed);
            self.0.insert((due, timer));
            *armed = Some(due);
        }
    }

    pub(crate) fn disarm(&mut self, timer: Timer, armed: &mut Option<Instant>) {
        if let Some(armed) = armed.take() {
            self.0.remove(&(armed, timer));
        }
    }

    /// Removes the next timer that is due.
    pub(crate) fn expired(&mut self, now: Instant) -> Option<Timer> {
        self.0.first().filter(|(due, _)| *due <= now)?;
        self.0.pop_first().map(|(_, timer)| timer)
    }
}
