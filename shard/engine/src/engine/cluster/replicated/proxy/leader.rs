//! Dispatching proxy frames, and handling tunneled connections on the shard that has their session.

use core::mem;
use core::net::SocketAddr;

use bytes::{Buf, Bytes};
use shard_replication::{Endpoint, MalformedFrame, PARTITIONS_MAX, PartitionId};
use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use super::codec::{Frame, Open, Request, Response, Stream};
use super::listener_identity;
use crate::clients::Connection;
use crate::engine::Engine;
use crate::engine::cluster::replicated::limits::PROXY_WINDOW_BYTES;
use crate::engine::connect::Detach;
use crate::engine::receive::Step;
use crate::interface::{Cause, Input, Next, Outputs, Received};
use crate::key::ConnectionKey;
use crate::limits::DRAINED_PER_TURN_MAX;
use crate::routing::index;

impl Engine {
    /// Returns a CONNECT to the accepting shard, because its session belongs to another partition.
    pub(in crate::engine::cluster) fn redirect_tunneled(
        &mut self,
        key: ConnectionKey,
        partition: PartitionId,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        if let Some((tunnel, channels)) = self.cluster.tunnel_mut(key) {
            if tunnel.is_accepted() {
                let why = "enhanced authentication cannot continue in another partition";
                return self.refuse_unavailable(key, why, now, out);
            }
            tunnel.respond(&Response::Redirect(partition), channels);
        }
        self.end_tunneled(key, now, out);
        Step::Gone
    }

    /// Sends held output, and feeds the tunneled connections that were resumed or had used up their budget.
    pub(in crate::engine::cluster) fn run_proxy(&mut self, now: Instant, out: &mut Outputs) {
        let Some((proxy, channels)) = self.cluster.proxy_mut() else {
            return;
        };
        if proxy.tunnels.held.can_flush(channels) {
            proxy.tunnels.held.flush(channels);
        }
        for key in mem::take(&mut proxy.tunnels.ready) {
            self.feed_tunneled(key, now, out);
        }
    }

    pub(super) fn handle_proxy_request(
        &mut self,
        stream: Stream,
        request: Request<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        let found = self
            .cluster
            .proxy_mut()
            .and_then(|(it, _)| it.tunnels.find(stream));
        let Some((connection, tunnel)) = found else {
            if let Request::Open(open, local) = request {
                self.open_tunneled(stream, *open, local, now, out);
            }
            return Ok(());
        };
        match request {
            Request::Packets(packets) if tunnel.unread.len() < PROXY_WINDOW_BYTES as usize => {
                tunnel.unread.extend_from_slice(packets);
                self.feed_tunneled(connection, now, out);
            }
            Request::Open(..) | Request::Packets(_) => return Err(MalformedFrame),
            Request::Closed if tunnel.is_accepted() => {
                tunnel.is_finished = true;
                self.feed_tunneled(connection, now, out);
            }
            // An abandoned CONNECT must not take the session from the client's next connection.
            Request::Closed => self.end_tunneled(connection, now, out),
            Request::Interrupted => {
                tunnel.is_interrupted = true;
                // A paused connection can be taken over before it is read to its end.
                if let Some((session, _)) = self.clients.session_of(connection) {
                    self.replicated_wills().begin_grace(session);
                }
            }
            Request::PartialPacket => self.part_received(connection, now),
            Request::Activity => self.bytes_arrived(connection, now),
            Request::Sent(bytes) => {
                self.drive(|it| it.handle_input(Input::Sent { connection, bytes }, now, out));
            }
            Request::Moved(peer) => self.handle_address_change(connection, peer, now, out),
            Request::StreamReport(report) => {
                self.handle_blocked_streams(connection, &report, now, out);
            }
            Request::Recall(id) => self.recall_tunneled(connection, id, now, out),
            Request::StreamLost(ids) => self.stream_lost(connection, &ids, now, out),
        }
        Ok(())
    }

    /// Ends a tunneled connection as if its transport were lost, and sends nothing more on its stream.
    pub(super) fn end_tunneled(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        if let Some((proxy, _)) = self.cluster.proxy_mut() {
            proxy.tunnels.detach(key);
        }
        if self.cluster.is_interrupted(key) {
            self.forget_connection(key, Detach::Lost, Cause::ClusterChange.name(), now, out);
        }
        self.connection_lost(key, now, out);
        out.close(key);
    }

    fn open_tunneled(
        &mut self,
        stream: Stream,
        open: Open<'_>,
        local: Option<SocketAddr>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let listener = self.clients.listeners.running(open.listener.name);
        let listener = listener.filter(|it| listener_identity(&self.clients, *it) == open.listener);
        let is_stopping = self.stopping.has_begun();
        let Some((_, channels)) = self.cluster.proxy_mut() else {
            return;
        };
        if is_stopping {
            return stream.respond(
                &Response::Close {
                    got_disconnect: false,
                },
                channels,
            );
        }
        let Some(listener) = listener else {
            return stream.respond(&Response::ListenerMismatch, channels);
        };
        let mut connection = Connection::new(listener, open.peer, now);
        connection.pending_mut().partition = Some(open.partition);
        let key = self.insert_connection(connection, now);
        if let Some(local) = local
            && self.clients.listener_address(open.listener.name) != Some(local)
        {
            self.clients.cluster.set_proxy_address(key, local);
        }
        self.set_transport_info(key, open.transport);
        if let Some((proxy, _)) = self.cluster.proxy_mut() {
            proxy.tunnels.insert(key, stream, open.connect);
        }
        self.feed_tunneled(key, now, out);
    }

    fn feed_tunneled(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        let Some((tunnel, _)) = self.cluster.tunnel_mut(key).filter(|(it, _)| !it.is_paused) else {
            return;
        };
        let mut unread = mem::take(&mut tunnel.unread);
        let was_connected = self.clients.is_connected(key);
        let Received { consumed, next } = self.drive(|it| it.received(key, &unread, now, out));
        if !was_connected {
            self.offer_multi_stream(key);
            self.announce_will(key);
        }
        let Some((proxy, channels)) = self.cluster.proxy_mut() else {
            return;
        };
        let Some(tunnel) = proxy.tunnels.get_mut(key) else {
            return;
        };
        unread.advance(consumed);
        if !unread.is_empty() {
            tunnel.unread = unread;
        }
        tunnel.acknowledge(index(consumed), channels);
        match next {
            Next::Again => _ = proxy.tunnels.ready.insert(key),
            Next::Paused => tunnel.is_paused = true,
            Next::More { .. } if tunnel.is_finished => self.end_tunneled(key, now, out),
            Next::More { .. } | Next::Gone => {}
        }
    }

    fn announce_will(&mut self, key: ConnectionKey) {
        if let Some((session, _)) = self.clients.session_of(key)
            && let Some(id) = self.replicated_wills().id_of(session)
            && let Some((tunnel, channels)) = self.cluster.tunnel_mut(key)
        {
            tunnel.respond(&Response::Will(id), channels);
        }
    }

    /// Enables multi-stream mode ahead of CONNACK, since the transport cannot wait for a round trip.
    fn offer_multi_stream(&mut self, key: ConnectionKey) {
        let connection = self.clients.connections.get(key);
        if connection.is_some_and(|it| self.clients.listeners.of(it.listener).is_quic())
            && let Some(info) = self.switch_to_multi_stream(key)
            && let Some((_, session)) = self.clients.session_of(key)
        {
            let response = Response::MultiStream(info, session.inbound.ids().collect());
            if let Some((tunnel, channels)) = self.cluster.tunnel_mut(key) {
                tunnel.respond(&response, channels);
            }
        }
    }

    /// Like [`Self::recall`], but regardless of expiry: the transport already waits for the delivery.
    fn recall_tunneled(
        &mut self,
        key: ConnectionKey,
        id: PacketId,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some((_, session)) = self.clients.session_of(key) else {
            return;
        };
        session.outbound.mark_blocked(id);
        if !session.outbound.recall(id) {
            // The client's stream would stay blocked forever.
            self.disconnect(key, ReasonCode::UnspecifiedError, now, out);
        }
    }

    /// Calls an entry point as a driver would.
    fn drive<R>(&mut self, call: impl FnOnce(&mut Self) -> R) -> R {
        self.is_nested_call = true;
        let result = call(self);
        self.is_nested_call = false;
        result
    }

    /// Turns the actions for tunneled connections into channel frames, and removes them from `out`.
    /// Call it before performing any outputs.
    pub fn divert_proxied(&mut self, out: &mut Outputs) {
        if let Some((proxy, channels)) = self.cluster.proxy_mut() {
            proxy.tunnels.divert(channels, out);
        }
    }

    /// Handles a frame. One for a stream that has ended is ignored.
    pub(in crate::engine::cluster) fn proxy_frame(
        &mut self,
        from: Endpoint,
        mut frame: Bytes,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        let stream = Stream::decode(from, &mut frame)?;
        // This node may not have the sender's map yet.
        match Frame::decode(&frame)? {
            Frame::Request(Request::Open(open, _)) if open.partition.0 >= PARTITIONS_MAX => {
                Err(MalformedFrame)
            }
            Frame::Response(Response::Redirect(to)) if to.0 >= PARTITIONS_MAX => {
                Err(MalformedFrame)
            }
            Frame::Request(request) => self.handle_proxy_request(stream, request, now, out),
            Frame::Response(response) => self.handle_proxy_response(stream, response, now, out),
        }
    }

    /// Ends all streams of a channel, in both directions.
    pub(in crate::engine::cluster) fn proxy_channel_closed(
        &mut self,
        to: Endpoint,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some((proxy, _)) = self.cluster.proxy_mut() {
            proxy.lost.extend(proxy.tunnels.detach_channel(to));
        }
        self.end_proxied_to(|it| it.leader == to, now, out);
    }

    /// Ends the next batch of connections that have lost their streams.
    pub(in crate::engine::cluster) fn end_lost_streams(&mut self, now: Instant, out: &mut Outputs) {
        for _ in 0..DRAINED_PER_TURN_MAX {
            let proxy = self.cluster.proxy_mut();
            let Some(key) = proxy.and_then(|(it, _)| it.lost.pop_front()) else {
                return;
            };
            if self.cluster.is_tunneled(key) {
                self.end_tunneled(key, now, out);
            } else {
                // Server unavailable is not valid in DISCONNECT.
                self.end_proxied(key, ReasonCode::ServerBusy, now, out);
            }
        }
        self.has_long_work = true;
    }
}
