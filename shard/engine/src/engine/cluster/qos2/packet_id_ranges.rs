//! Disjoint packet id ranges for sessions in a cluster. During a partition a client can have several sessions and
//! go from one to the other as if they were one: see [`Lane`].
//!
//! The number of a stored session determines its range, and where it migrates it gets another number of the same range. So it
//! keeps its range for life. What stays behind takes another one: a partition may leave it there.

#[cfg(test)]
mod tests;

use shard_session::{Lane, Outbound};
use store_model::Number;
use wire_message::SHARDS_MAX;
use wire_mqtt::PacketId;

use crate::clients::Clients;
use crate::engine::Engine;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::Journal;

/// How far ids jump at least when it is not known which were used last.
const AHEAD_MIN: u64 = 1_000;

/// The packet id range of a stored session.
pub(crate) const fn lane_of(session: Number) -> Lane {
    Lane::new(session.0 / SHARDS_MAX as u64)
}

/// Where a session goes on after a start if `last` was the last id that is known: another place each time.
pub(crate) fn ahead_in(lane: Lane, last: Option<PacketId>, random: u64) -> PacketId {
    let place = last.map_or(0, |last| {
        u64::from(last.value() - lane.id(0).value().min(last.value()))
    });
    let width = u64::from(Lane::WINDOW_MAX);
    lane.id(place + AHEAD_MIN + random % (width - 2 * AHEAD_MIN))
}

impl Journal {
    /// A number for a session with this packet id range; any, if it has none.
    pub(crate) fn take_number_in(&mut self, lane: Option<Lane>) -> Number {
        loop {
            let number = self.take_number();
            if lane.is_none_or(|lane| lane_of(number) == lane) {
                return number;
            }
        }
    }
}

impl Clients {
    /// The packet id range of a session in a cluster.
    pub(crate) fn lane_of(&self, key: SessionKey) -> Lane {
        let stored = self.cluster.lane(key);
        let stored = stored.or_else(|| self.stored(key).map(lane_of));
        let lane = stored.or_else(|| self.sessions.get(key)?.outbound.lane());
        lane.unwrap_or(Lane::HOME)
    }

    /// The number under which a session goes to another node: one that says its packet id range; 0 if it is not stored.
    pub(crate) fn number_to_give(&self, key: SessionKey) -> Number {
        let number = self.stored(key).unwrap_or_default();
        self.cluster.lane(key).map_or(number, |lane| {
            let turn = u64::from(Lane::COUNT + lane.number());
            Number(turn * SHARDS_MAX as u64)
        })
    }
}

impl Engine {
    /// Another node gets a session with its packet id range. If the one here stays, it has another.
    pub(crate) fn leave_packet_id_range(&mut self, key: SessionKey) {
        let random = self.rng.next();
        let lane = self.clients.lane_of(key).other(random);
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        session.outbound.keep_to(lane, lane.id(random >> 32));
        if session.is_stored() {
            self.clients.cluster.set_lane(key, lane);
            self.clients.write_session(key);
            self.clients.store.journal_mut().request_sync();
        }
    }

    /// The number of a session that begins for a connection's client, 0 if it is not stored, and its window.
    pub(crate) fn begin_outbound(
        &mut self,
        connection: ConnectionKey,
        is_stored: bool,
        window: u16,
    ) -> (Number, Outbound) {
        let (mut lane, mut first) = (Lane::HOME, 0);
        if self.may_have_older(connection) && !self.cluster.is_replicated() {
            let random = self.rng.next();
            (lane, first) = (Lane::HOME.other(random), random >> 32);
        }
        let mut outbound = Outbound::new(window);
        if self.info.epochs.is_in_cluster() {
            outbound.keep_to(lane, lane.id(first));
        }
        let number = if is_stored {
            self.clients
                .store
                .journal_mut()
                .take_number_in(outbound.lane())
        } else {
            Number(0)
        };
        (self.session_number(connection, number), outbound)
    }
}
