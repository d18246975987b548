//! Session state that a client tracks in addition to the protocol state.

use std::collections::{BTreeMap, BTreeSet};

use wire_mqtt::PacketId;

use crate::history::{PublishId, SessionId};
use crate::links::LinkId;

/// The client's view of its session.
#[derive(Debug, Default)]
pub(super) struct SessionState {
    /// The session, if the client may have one.
    pub(super) session: Option<SessionId>,
    /// How long the session outlives a connection, seconds.
    pub(super) expiry_s: u32,
    /// Whether an unconfirmed packet may have ended the session. Only a clean start resolves this.
    pub(super) is_uncertain: bool,
    /// A connection whose CONNECT may be in transit, and could be overtaken by a new one.
    pub(super) pending: Option<LinkId>,
    /// In-flight publishes by packet id.
    pub(super) outbound: BTreeMap<PacketId, PublishId>,
    /// QoS 2 messages that arrived and were not released.
    pub(super) unreleased: BTreeSet<PacketId>,
    /// The retained subset of `unreleased`. These deliveries are not persisted across restarts.
    pub(super) retained: BTreeSet<PacketId>,
    /// The broker process that the client last connected to.
    pub(super) process: u32,
}
