//! The cluster's interface for connections and sessions.
//!
//! A client's session runs on the leader of its partition. If that is another node, the connection is *proxied* here, where
//! it has no session, and *tunneled* there, where it has no transport. A standalone broker has neither kind.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeSet;

use shard_session::{Negotiated, StreamReport};
use wire_message::{ClientId, Instant};
use wire_mqtt::{Connect, PacketId, ReasonCode};

use crate::engine::cluster::Cluster;
use crate::engine::receive::Step;
use crate::engine::{Engine, StreamInfo};
use crate::interface::{Next, Outputs};
use crate::key::{ConnectionKey, SessionKey};

/// A step in the life of a session. The cluster keeps the claim to its client ID and the copy of its will in step with these.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SessionEvent<'a> {
    /// A CONNECT has been accepted for it.
    Accepted(ConnectionKey, &'a ClientId),
    /// It has a new will, and CONNACK is on its way.
    WillSet,
    /// Its client has sent a normal DISCONNECT, which withdraws the will.
    WillWithdrawn(ConnectionKey),
    /// Its connection has ended, with this reason for the disconnect event.
    Disconnected(ConnectionKey, &'static str),
    /// It is connected while the node stops.
    Stopping,
    /// Its will is about to be published. The cluster takes it away if that is left to another node.
    WillDue(Instant),
}

/// What has happened to the transport of a connection without a session.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TransportEvent<'a> {
    /// Bytes have arrived, which count for keep-alive.
    Activity,
    /// The connection has ended.
    Closed,
    /// The client has a new address.
    Moved(SocketAddr),
    /// A delivery that was blocked can be sent.
    Recall(PacketId),
    /// This many bytes have been sent, more than this shard has queued itself.
    Sent(u32),
    /// A stream with these deliveries is lost.
    StreamLost(&'a [PacketId]),
    /// Streams have become blocked or writable.
    StreamReport(&'a StreamReport),
}

/// What the accepting node knows about a proxied connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProxiedState<'a> {
    /// How long after the connect timeout the leader's answer may come. Once it has answered, the leader runs all timers.
    pub(crate) answer_grace: Option<Duration>,
    /// Present from CONNACK on, if the transport can have several streams.
    pub(crate) stream_info: Option<StreamInfo>,
    /// The packet IDs that may await PUBREL on such a transport.
    pub(crate) awaited: Option<&'a BTreeSet<PacketId>>,
}

impl Cluster {
    /// `None` unless the connection is proxied.
    pub(crate) fn proxied_state(&self, key: ConnectionKey) -> Option<ProxiedState<'_>> {
        self.replicated.as_ref()?.proxy.state_of(key)
    }

    /// The proxied gateway connections whose leader has accepted this client ID.
    pub(crate) fn proxied_devices(&self, client: &str) -> Vec<ConnectionKey> {
        let state = self.replicated.as_ref();
        state.map_or_else(Vec::new, |it| it.proxy.connected_devices(client))
    }

    /// Whether the connection belongs to the listener of another node.
    pub(crate) fn is_tunneled(&self, key: ConnectionKey) -> bool {
        let state = self.replicated.as_ref();
        state.is_some_and(|it| it.proxy.is_tunneled(key))
    }

    /// The number of such connections.
    pub(crate) fn tunnel_count(&self) -> usize {
        let state = self.replicated.as_ref();
        state.map_or(0, |it| it.proxy.tunnel_count())
    }
}

impl Engine {
    /// Moves a connection to the shard or the node that must run its CONNECT. Returns `None` if that is this shard.
    /// Only if sessions are replicated.
    pub(crate) fn place_in_cluster(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        (connect, negotiated): (&Connect<'_>, &Negotiated<'_>),
        out: &mut Outputs,
    ) -> Option<Step> {
        // Enhanced authentication consumes the CONNECT, which could then not be proxied.
        let is_clean = negotiated.clean_start
            && !negotiated.session_expiry.outlives_connection()
            && connect.properties.authentication_method.is_none();
        self.place_connect(key, client, is_clean, out)
    }

    /// Takes the client ID of an authenticated CONNECT on all nodes. Returns the outcome if that cannot go on.
    pub(crate) fn acquire_in_cluster(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        out: &mut Outputs,
    ) -> Option<Step> {
        self.cluster.replicated.as_ref()?;
        self.acquire_client_id(key, client, out)
    }

    /// A packet before CONNACK has been parked. If that was to proxy its connection, this sends it to the leader.
    pub(crate) fn first_packet_parked(
        &mut self,
        key: ConnectionKey,
        packet: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let refused = self.send_proxy_open(key, packet, now, out);
        refused.unwrap_or(Step::Parked)
    }

    /// Forwards the packets of a proxied connection, and returns their size or what the driver does next. `None` for any other connection.
    pub(crate) fn forward_input(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Result<usize, Next>> {
        let is_proxied = self.cluster.is_proxied(key);
        is_proxied.then(|| self.forward_packets(key, input, now, out))
    }

    /// Passes an event to the session of a proxied connection. Returns false for any other connection.
    pub(crate) fn forward_event(&mut self, key: ConnectionKey, event: TransportEvent<'_>) -> bool {
        self.cluster.is_proxied(key) && self.cluster.report_transport(key, event, &mut self.clients)
    }

    /// Ends a proxied connection: with 0x88 before CONNACK, and with `reason` after it. Returns false for any other connection.
    pub(crate) fn disconnect_proxied(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let is_proxied = self.cluster.is_proxied(key);
        self.end_proxied(key, reason, now, out);
        is_proxied
    }

    /// Tells the cluster of a session. Without replication, nothing happens.
    pub(crate) fn session_event(&mut self, session: SessionKey, event: SessionEvent<'_>) {
        if !self.cluster.is_replicated() {
            return;
        }
        match event {
            SessionEvent::Accepted(key, client) => self.bind_client_id(key, session, client),
            SessionEvent::WillSet => self.replicated_wills().copy(session),
            // The node that has read the DISCONNECT withdraws it.
            SessionEvent::WillWithdrawn(key) if self.cluster.is_tunneled(key) => {}
            SessionEvent::WillWithdrawn(_) => self.replicated_wills().withdraw(session),
            SessionEvent::Disconnected(key, reason) => {
                self.replicated_wills()
                    .handle_disconnect(session, key, reason);
            }
            SessionEvent::Stopping => self.replicated_wills().begin_grace(session),
            SessionEvent::WillDue(now) => _ = self.replicated_wills().delegate(session, now),
        }
    }

    /// Gives up the client ID of a removed session, if it has claimed that on all nodes.
    pub(crate) fn release_in_cluster(
        &mut self,
        session: SessionKey,
        client: &ClientId,
        out: &mut Outputs,
    ) {
        if let Some(number) = self.clients.cluster.take_claim_number(session) {
            self.release_client_id(client, number, out);
        }
    }
}
