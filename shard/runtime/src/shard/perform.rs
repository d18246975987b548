//! Performs the engine's outputs.

use std::sync::Arc;

use shard_engine::{ConnectionKey, ControlOutput, Handover, Output, RingMessage};
use shard_uring::{SharedBytes, SocketKey};
use tracing::{debug, error};
use wire_message::{Message, ShardId, append};

use super::Shard;
use crate::limits::{DIRECT_SEND_BYTES, EARLY_SEND_BYTES, LARGE_SEND_BYTES};
use crate::peers::peer_index;
use crate::rings::{PeerRings, RingItem, Transfer};
use crate::unread::Unread;

impl Shard {
    /// Performs all outputs in order and empties them.
    pub(super) fn perform(&mut self) {
        if self.state.out.is_empty() {
            self.state.out.bytes.clear();
        } else {
            self.perform_all();
        }
    }

    fn perform_all(&mut self) {
        self.engine.divert_proxied(&mut self.state.out);
        let mut actions = core::mem::take(&mut self.state.performing);
        core::mem::swap(&mut actions, &mut self.state.out.actions);
        for action in actions.drain(..) {
            self.perform_one(action);
        }
        self.state.performing = actions;
        self.state.out.clear();
        if !self.state.large_sends.is_empty() {
            self.flush_large_sends();
        }
    }

    /// Sends large payloads while they are in the CPU's cache. Later payloads then reuse their memory.
    fn flush_large_sends(&mut self) {
        for socket in self.state.large_sends.drain(..) {
            self.driver.flush_socket(socket);
        }
        self.state.has_sent_early = true;
    }

    fn perform_one(&mut self, action: Output) {
        match action {
            Output::Answer { to, answer } => self.rings_to(to).reply(answer),
            Output::Ask(request, read) => self.port().request_read(request, read),
            Output::Close {
                connection,
                got_disconnect,
            } => self.close(connection, got_disconnect),
            Output::Control(output) => self.send_control(output),
            Output::Durable { to, through } => self.rings_to(to).durable(through),
            Output::HandOver {
                connection,
                to,
                handover,
            } => self.hand_over(connection, to, *handover),
            Output::Push { to, entry } => self.push(to, entry),
            Output::Resume { connection } => self.resume(connection),
            Output::Send {
                connection,
                range,
                packet_id,
            } => {
                let range = range.start as usize..range.end as usize;
                let packet_id = packet_id.map(|(at, id)| (at as usize, id.value().to_be_bytes()));
                self.send(connection, range, packet_id);
            }
            Output::SendPayload {
                connection,
                message,
            } => self.send_payload(connection, message),
            Output::Store(batch) => self.port().submit(batch),
        }
    }

    /// Pushes an entry to a shard's ring or a node's outbound link.
    fn push(&mut self, to: ShardId, entry: RingMessage) {
        let index = peer_index(self.id, to);
        if index < self.rings.len() {
            self.rings[index].push(RingItem::Entry(entry));
        } else {
            self.push_to_node(to, entry);
        }
    }

    fn send(
        &mut self,
        connection: ConnectionKey,
        range: core::ops::Range<usize>,
        packet_id: Option<(usize, [u8; 2])>,
    ) {
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        if io.layered {
            return self.stage_packets(connection, range, packet_id);
        }
        let mut packets = &self.state.out.bytes[range];
        if packets.len() >= DIRECT_SEND_BYTES && packet_id.is_none() {
            packets = &packets[self.driver.send_now(io.socket, packets)..];
            self.state.has_sent_early = true;
            if packets.is_empty() {
                return;
            }
        }
        let Some(output) = self.driver.output(io.socket, packets.len()) else {
            return;
        };
        let index = output.push_with(|copied| {
            let index = copied.len();
            append(copied, packets);
            index
        });
        if let Some((at, id)) = packet_id {
            output.patch(index + at, id);
        }
        if output.bytes() >= EARLY_SEND_BYTES {
            self.driver.flush_socket(io.socket);
            self.state.has_sent_early = true;
        }
    }

    fn send_payload(&mut self, connection: ConnectionKey, message: Arc<Message>) {
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        if io.layered {
            return self.stage_payload(connection, message);
        }
        let Some(output) = self.driver.output(io.socket, 0) else {
            return;
        };
        output.push_shared(SharedBytes::new(message, Message::payload));
        if output.bytes() >= LARGE_SEND_BYTES {
            self.state.large_sends.push(io.socket);
        }
    }

    pub(super) fn resume(&mut self, connection: ConnectionKey) {
        let Some(io) = self.state.connections.get_mut(connection) else {
            return;
        };
        io.paused = false;
        io.refeed = io.unread.is_some();
        self.queue(connection);
    }

    /// Closes a connection after its queued output. `got_disconnect` means that the client will send no more packets.
    pub(super) fn close(&mut self, connection: ConnectionKey, got_disconnect: bool) {
        let transport = self.close_layers(connection);
        if let Some(io) = self.state.connections.remove(connection) {
            debug!(
                code = "connection_closed",
                shard = self.id.0,
                ?connection,
                "Connection closed by the broker"
            );
            if io.socket == SocketKey::VOID {
                self.linger_client(connection);
            } else {
                // With layers, the client's TLS or WebSocket close message is still to come.
                let finished = io.finished || got_disconnect && !io.layered;
                self.linger(io.socket, transport, finished);
            }
        }
    }

    fn hand_over(&mut self, connection: ConnectionKey, to: ShardId, handover: Handover) {
        let Some(io) = self.state.connections.remove(connection) else {
            return self.rings_to(to).discard_slot();
        };
        if io.socket == SocketKey::VOID {
            return self.hand_over_client(connection, io, to, handover);
        }
        let transport = self.state.transports.remove(connection);
        match self.driver.detach(io.socket) {
            Ok(socket) => {
                let unread = io
                    .unread
                    .map_or_else(Vec::new, |unread: Box<Unread>| unread.into_vec());
                let transfer = Box::new(Transfer {
                    handover,
                    socket,
                    transport,
                    unread,
                });
                self.rings_to(to).push(RingItem::Handover(transfer));
            }
            // Unexpected: no send is pending when the first packet is processed.
            Err(error) => {
                error!(code = "handover_failed", %error, "Could not hand a connection over to another shard");
                self.driver.close(io.socket);
                self.rings_to(to).discard_slot();
                // The connection stays in the listener's count until its CONNECT timeout.
                self.engine.accept_handover(&handover, self.state.now);
            }
        }
    }

    fn send_control(&mut self, output: Box<ControlOutput>) {
        if matches!(*output, ControlOutput::Stopped) {
            self.engine_stopped();
        }
        self.mailbox.send(output);
    }

    pub(super) fn rings_to(&mut self, to: ShardId) -> &mut PeerRings {
        let index = peer_index(self.id, to);
        &mut self.rings[index]
    }
}
