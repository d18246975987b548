//! The engine's handling of proxied connections, on the shard that has their transport.

use std::collections::BTreeSet;

use shard_replication::{Endpoint, MalformedFrame, PartitionId};
use wire_message::{ClientId, Instant};
use wire_mqtt::{Frame, PacketType, ReasonCode};

use super::codec::{Open, Request, Response, Stream};
use super::listener_identity;
use super::proxied::{ClientState, MultiStream, Proxied, Stage, has_normal_disconnect};
use crate::access::TransportInfo;
use crate::clients::{Clients, Wait};
use crate::engine::Engine;
use crate::engine::cluster::TransportEvent;
use crate::engine::cluster::replicated::limits::DEPOSED_LEADER_WAIT;
use crate::engine::cluster::replicated::wills::WillUpdate;
use crate::engine::receive::Step;
use crate::interface::{MemoryPressure, Next, Output, Outputs};
use crate::key::ConnectionKey;
use crate::limits::SHORT_PACKET_BYTES_MAX;

/// The longest fixed header of a packet.
const FIXED_HEADER_BYTES: usize = 5;

impl Engine {
    /// Parks a CONNECT, which [`Self::send_proxy_open`] then copies to the leader of `partition`.
    pub(in crate::engine::cluster) fn open_proxy(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        to: Endpoint,
        partition: PartitionId,
    ) -> Step {
        let connection = self.clients.connections.get(key);
        let is_device =
            connection.is_some_and(|it| self.clients.listeners.of(it.listener).is_gateway());
        if let Some((proxy, _)) = self.cluster.proxy_mut() {
            proxy.proxied.insert(key, Proxied::new(to, partition));
            if is_device {
                proxy.devices.insert(key, client);
            }
        }
        self.clients.park(key, Wait::Proxy);
        Step::Parked
    }

    /// Opens the stream if `packet` was just parked by [`Self::open_proxy`]. Returns the outcome if the CONNECT is refused instead.
    pub(in crate::engine::cluster) fn send_proxy_open(
        &mut self,
        key: ConnectionKey,
        packet: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Step> {
        if let Some(replicated) = self.cluster.replicated.as_deref_mut()
            && let Some(proxied) = replicated.proxy.proxied.get_mut(&key)
            && proxied.stage == Stage::New
        {
            let Some(open) = describe(&self.clients, key, proxied.partition, packet) else {
                let why = "enhanced authentication cannot continue on the session's leader";
                return Some(self.refuse_unavailable(key, why, now, out));
            };
            proxied.stage = Stage::Opening;
            let local = self.clients.listener_address(open.listener.name);
            let open = Request::Open(Box::new(open), local);
            proxied.stream(key).request(&open, &mut replicated.channels);
        }
        None
    }

    /// Forwards packets from the start of `bytes` and gives their size, or what the driver does next.
    pub(in crate::engine::cluster) fn forward_packets(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Result<usize, Next> {
        let bytes = self.stopping.readable(bytes);
        if bytes.is_empty() || !self.cluster.proxied(key).is_some_and(Proxied::is_ready) {
            self.clients.park(key, Wait::Proxy);
            return Err(Next::Paused);
        }
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.pending = None;
        }
        let limit = self.clients.mqtt_at(key).connect.packet_bytes_max;
        let found = self.frame(bytes, limit);
        let (proxied, channels) = self.cluster.proxied_mut(key).ok_or(Next::Gone)?;
        let packets = match found {
            Ok(Frame::Whole { size }) if proxied.stage == Stage::Accepted => {
                proxied.stage = Stage::Established;
                return Ok(size as usize);
            }
            Ok(Frame::Whole { .. }) => proxied.admit(bytes, limit),
            Ok(Frame::More { wanted }) => {
                let wanted = wanted as usize;
                if wanted > SHORT_PACKET_BYTES_MAX
                    && self.clients.lacks_memory(MemoryPressure::High)
                {
                    self.end_proxied(key, ReasonCode::QuotaExceeded, now, out);
                    return Err(Next::Gone);
                }
                self.cluster.notify_leader(key, &Request::PartialPacket);
                return Err(Next::More { wanted });
            }
            Err(_) => {
                // The leader finds the same error in the header, after the preceding packets.
                proxied.close_window();
                &bytes[..bytes.len().min(FIXED_HEADER_BYTES)]
            }
        };
        proxied
            .stream(key)
            .request(&Request::Packets(packets), channels);
        let (partition, state) = (proxied.partition, self.cluster.replication());
        if !state.proxy.wills.is_empty()
            && has_normal_disconnect(packets)
            && let Some(id) = state.proxy.wills.remove(&key)
        {
            // The leader may be replaced before it has committed the DISCONNECT.
            state.send_will_update(partition, &WillUpdate::Withdraw(id), now);
        }
        Ok(packets.len())
    }

    /// Closes a connection if it is proxied: with 0x88 before CONNACK, and with `reason` after it.
    pub(in crate::engine::cluster) fn end_proxied(
        &mut self,
        key: ConnectionKey,
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(proxied) = self.cluster.proxied(key) else {
            return;
        };
        let client = proxied.client;
        self.cluster.notify_leader(key, &Request::Interrupted);
        match client {
            ClientState::AwaitsConnack => {
                self.refuse_unavailable(key, "the session's leader is unavailable", now, out)
            }
            ClientState::Connected => self.disconnect(key, reason, now, out),
            ClientState::Disconnected => self.close(key, now, out),
        };
    }

    pub(super) fn handle_proxy_response(
        &mut self,
        stream: Stream,
        response: Response<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        let key = ConnectionKey::from_bits(stream.id);
        let found = self.cluster.proxied_mut(key);
        let Some((proxied, _)) =
            found.filter(|(it, _)| it.leader == stream.peer && it.stage != Stage::Lost)
        else {
            return Ok(());
        };
        match response {
            Response::Accepted | Response::Redirect(_) | Response::ListenerMismatch
                if proxied.stage != Stage::Opening =>
            {
                return Err(MalformedFrame);
            }
            Response::Accepted => {
                proxied.stage = Stage::Accepted;
                self.clients.resume(key, Wait::Proxy, out);
            }
            Response::Redirect(partition) => self.follow_redirect(key, partition, now, out),
            Response::ListenerMismatch => {
                let why =
                    "the listener is missing or configured differently on the session's leader";
                self.refuse_unavailable(key, why, now, out);
            }
            Response::MultiStream(info, awaited) => {
                let awaited = awaited.into_iter().collect();
                proxied.multi_stream = Some(Box::new(MultiStream { info, awaited }));
            }
            Response::Packets(packets) => {
                proxied.observe(packets)?;
                if let Some(connection) = self.clients.connections.get(key) {
                    let payloads = &mut self.cluster.replication().proxy.payloads;
                    payloads.send(key, connection.version, packets, out);
                }
            }
            Response::Will(id) => _ = self.cluster.replication().proxy.wills.insert(key, id),
            Response::Credit(bytes) => {
                proxied.credit(bytes);
                self.clients.resume(key, Wait::Proxy, out);
            }
            Response::Close { .. } if proxied.client == ClientState::AwaitsConnack => {
                self.end_proxied(key, ReasonCode::ServerBusy, now, out);
            }
            Response::Close { got_disconnect } => {
                out.actions.push(Output::Close {
                    connection: key,
                    got_disconnect,
                });
                self.connection_lost(key, now, out);
            }
        }
        Ok(())
    }

    /// Retries the parked CONNECT in `partition`, which owns its authenticated client ID. A second
    /// redirect refuses the connection.
    fn follow_redirect(
        &mut self,
        key: ConnectionKey,
        partition: PartitionId,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.forward_event(key, TransportEvent::Closed);
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let pending = connection.pending_mut();
        pending.partition = Some(partition);
        if core::mem::replace(&mut pending.is_redirected, true) {
            let why = "the authenticator assigns a different client ID each time";
            self.refuse_unavailable(key, why, now, out);
        } else {
            self.clients.resume(key, Wait::Proxy, out);
        }
    }

    pub(super) fn refuse_unavailable(
        &mut self,
        key: ConnectionKey,
        why: &str,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.refuse_connect(key, ReasonCode::ServerUnavailable, Some(why), now, out)
    }

    /// Ends the connections that this shard proxies to the former leaders of partitions.
    ///
    /// A connected client waits until its leader can have learned why. Otherwise it could return to that leader through a node
    /// with an old map, which would be an ordinary takeover and publish its will.
    pub(in crate::engine::cluster) fn proxy_leaders_deposed(
        &mut self,
        moved: &BTreeSet<PartitionId>,
        now: Instant,
        out: &mut Outputs,
    ) {
        let is_connected = |it: &Proxied| it.client == ClientState::Connected;
        let Some((proxy, channels)) = self.cluster.proxy_mut() else {
            return;
        };
        for (key, proxied) in &proxy.proxied {
            if moved.contains(&proxied.partition) && is_connected(proxied) {
                proxied
                    .stream(*key)
                    .request(&Request::Interrupted, channels);
                proxy
                    .deposed
                    .entry(*key)
                    .or_insert(now + DEPOSED_LEADER_WAIT);
            }
        }
        self.end_proxied_to(
            |it| moved.contains(&it.partition) && !is_connected(it),
            now,
            out,
        );
    }

    /// Ends the connections that their deposed leaders have not closed in time.
    pub(in crate::engine::cluster) fn end_deposed(&mut self, now: Instant, out: &mut Outputs) {
        let Some((proxy, _)) = self.cluster.proxy_mut() else {
            return;
        };
        for (key, _) in proxy.deposed.extract_if(.., |_, due| *due <= now) {
            if let Some(proxied) = proxy
                .proxied
                .get_mut(&key)
                .filter(|it| it.stage != Stage::Lost)
            {
                proxied.stage = Stage::Lost;
                proxy.lost.push_back(key);
            }
        }
        self.end_lost_streams(now, out);
    }

    pub(super) fn end_proxied_to(
        &mut self,
        is_lost: impl Fn(&Proxied) -> bool,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some((proxy, _)) = self.cluster.proxy_mut() else {
            return;
        };
        for (key, proxied) in &mut proxy.proxied {
            if proxied.stage != Stage::Lost && is_lost(proxied) {
                proxied.stage = Stage::Lost;
                proxy.lost.push_back(*key);
            }
        }
        self.end_lost_streams(now, out);
    }
}

/// What the leader must know of a connection. `None` if its parked packet is not the CONNECT.
fn describe<'a>(
    clients: &'a Clients,
    key: ConnectionKey,
    partition: PartitionId,
    packet: &'a [u8],
) -> Option<Open<'a>> {
    let connection = clients.connections.get(key)?;
    let pending = connection.pending.as_deref()?;
    let names = pending.transport_info.as_deref();
    (PacketType::of(packet[0]) == Some(PacketType::Connect)).then(|| Open {
        partition,
        listener: listener_identity(clients, connection.listener),
        peer: connection.peer.into(),
        transport: TransportInfo {
            username: names.and_then(|it| it.username.clone()),
            client_id: names.and_then(|it| it.client_id.clone()),
            process: pending.process,
            certificate: pending.certificate.clone(),
            tls: connection.tls,
            ..TransportInfo::default()
        },
        connect: packet,
    })
}
