//! Handles driver completions and ring entries from other shards.

use std::os::fd::OwnedFd;

use shard_engine::{ConnectionKey, Input, RefusalCause};
use shard_uring::{Event, SocketKey};
use tracing::warn;

use super::Shard;
use crate::cluster::LinkId;
use crate::limits::{ACCEPT_BACKOFF, ENTRIES_PER_TURN_MAX};
use crate::lingering::LingeringKey;
use crate::reply_sender::Reply;
use crate::rings::{RingItem, Transfer};
use crate::transport::Transport;

/// Set in the tags of lingering sockets. Keys do not use the top bits.
const LINGERING_BIT: u64 = 1 << 63;

/// Set together with [`LINGERING_BIT`] in the tags of cluster sockets.
const NODE_BIT: u64 = 1 << 62;

/// The owner of a socket, decoded from its tag.
#[derive(Clone, Copy)]
pub(super) enum Owner {
    Connection(ConnectionKey),
    Lingering(LingeringKey),
    Node(LinkId),
}

impl Owner {
    pub(super) fn of(tag: u64) -> Self {
        if tag & LINGERING_BIT == 0 {
            Self::Connection(ConnectionKey::from_bits(tag))
        } else if tag & NODE_BIT != 0 {
            Self::Node(LinkId::from_bits(tag & !(LINGERING_BIT | NODE_BIT)))
        } else {
            Self::Lingering(LingeringKey::from_bits(tag & !LINGERING_BIT))
        }
    }
}

pub(super) fn lingering_tag(key: LingeringKey) -> u64 {
    key.to_bits() | LINGERING_BIT
}

pub(super) fn node_tag(link_id: LinkId) -> u64 {
    link_id.to_bits() | LINGERING_BIT | NODE_BIT
}

impl Shard {
    pub(super) fn poll_driver(&mut self) {
        let mut events = core::mem::take(&mut self.state.events);
        self.driver.reap(&mut events);
        for event in events.drain(..) {
            self.handle_event(event);
        }
        self.state.events = events;
    }

    /// Handles the sends that completed synchronously. The next turn follows without a sleep and flushes any resulting
    /// output.
    pub(super) fn poll_sends(&mut self) {
        let mut events = core::mem::take(&mut self.state.events);
        self.driver.take_events(&mut events);
        for event in events.drain(..) {
            self.handle_event(event);
        }
        self.state.events = events;
    }

    /// Calls [`Self::poll_sends`] if a socket was flushed in mid-turn.
    pub(super) fn poll_early_sends(&mut self) {
        if core::mem::take(&mut self.state.has_sent_early) {
            self.poll_sends();
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Accepted { listener, socket } => self.accept(listener, socket),
            Event::AcceptFailed { listener, error } => {
                // Log only the first of consecutive failures.
                if !self.state.accept_fails {
                    warn!(code = "accept_failed", listener = listener.index(), %error, "A listener could not accept a connection");
                }
                self.state.accept_fails = true;
                self.state.accept_again = Some(self.state.now + ACCEPT_BACKOFF);
            }
            Event::Readable { socket, tag, ended } => match Owner::of(tag) {
                Owner::Connection(connection) => self.readable(connection, ended),
                Owner::Lingering(lingering) => self.poll_lingering(lingering),
                Owner::Node(link_id) => self.node_readable(link_id, socket, ended),
            },
            Event::Sent {
                tag, bytes, left, ..
            } => match Owner::of(tag) {
                Owner::Connection(connection) => self.sent(connection, bytes, left),
                Owner::Lingering(lingering) if left == 0 => self.poll_lingering(lingering),
                Owner::Lingering(_) | Owner::Node(_) => {}
            },
            // Input that arrived before the failure can still be read, up to the end of the stream.
            Event::SendFailed { socket, tag, .. } => match Owner::of(tag) {
                Owner::Connection(connection) => {
                    if let Some(io) = self.state.connections.get_mut(connection) {
                        io.broken = true;
                    }
                    self.release_deferred(connection);
                    self.readable(connection, true);
                }
                Owner::Lingering(lingering) => {
                    self.state.lingering.remove(lingering);
                    self.driver.close(socket);
                }
                Owner::Node(link_id) => self.node_readable(link_id, socket, true),
            },
            // Shards never dial, closed sockets are already released, and a wakeup carries no data.
            Event::Closed { .. }
            | Event::Connected { .. }
            | Event::ConnectFailed { .. }
            | Event::Woken => {}
        }
    }

    /// Reports a completed send to the engine. `left` bytes are still queued on the socket.
    fn sent(&mut self, connection: ConnectionKey, bytes: usize, left: usize) {
        let io = self.state.connections.get_mut(connection);
        if left > 0
            && let Some(io) = &io
        {
            self.driver.adapt_unsent_limit(io.socket);
        }
        let bytes = if io.is_some_and(|io| io.layered) {
            self.layers_sent(connection, bytes, left)
        } else {
            u32::try_from(bytes).unwrap_or(u32::MAX)
        };
        if bytes > 0 {
            self.engine
                .sent(connection, bytes, self.state.now, &mut self.state.out);
            self.perform();
        }
    }

    /// Marks a connection as readable and queues it. `ended` means that no input follows what is pending.
    pub(super) fn readable(&mut self, connection: ConnectionKey, ended: bool) {
        if let Some(io) = self.state.connections.get_mut(connection) {
            io.readable = true;
            io.ended |= ended;
            self.queue(connection);
        }
    }

    /// Registers a new connection's socket with the driver. It is watched only after it is first served.
    pub(super) fn attach(
        &mut self,
        connection: ConnectionKey,
        socket: OwnedFd,
        transport: Option<Box<Transport>>,
    ) -> Option<SocketKey> {
        match self.driver.attach_unwatched(socket, connection.to_bits()) {
            Ok(socket) => {
                let io = self.state.connections.insert(connection, socket);
                if let Some(mut transport) = transport {
                    if let Some(stream) = &mut transport.gateway {
                        // A handover does not transfer timers.
                        stream.armed = None;
                    }
                    io.layered = true;
                    // Continue any work that the layers started on the previous shard.
                    io.readable = transport.is_unfinished();
                    self.state.transports.insert(connection, transport);
                }
                Some(socket)
            }
            Err(_full) => {
                let (state, why) = (&mut self.state, (RefusalCause::OpenFiles, ""));
                self.engine
                    .report_handshake(connection, why, state.now, &mut state.out);
                self.handle_input(Input::Closed { connection });
                None
            }
        }
    }

    pub(super) fn poll_rings(&mut self) {
        self.rings.poll_doorbell();
        for index in self.rings.active() {
            let from = self.rings[index].peer;
            // Replies first: they unblock parked work and can always be handled.
            while let Ok(reply) = self.rings[index].replies_in.pop() {
                self.handle_input(match reply {
                    Reply::Answer(answer) => Input::Answer { from, answer },
                    Reply::Durable(through) => Input::Durable { from, through },
                });
            }
            let mut entries = 0;
            for _ in 0..self.rings[index].available() {
                if self.engine.defers_entries(from) {
                    break;
                }
                match self.rings[index].entries_in.pop() {
                    Ok(RingItem::Entry(entry)) => {
                        self.handle_input(Input::Entry { from, entry });
                        self.poll_early_sends();
                        entries += 1;
                    }
                    // Handovers are only queued here and do not count, so a connection storm does not delay messages.
                    Ok(RingItem::Handover(transfer)) => self.accept_transfer(*transfer),
                    Err(_empty) => break,
                }
                if entries == ENTRIES_PER_TURN_MAX {
                    break;
                }
            }
            if !self.rings[index].quic_rings.consumer.is_empty() {
                self.poll_quic_ring(index);
            }
            self.state.unfinished |= !self.rings[index].is_empty();
        }
    }

    fn accept_transfer(&mut self, transfer: Transfer) {
        let Transfer {
            handover,
            socket,
            transport,
            unread,
        } = transfer;
        let connection = self.engine.accept_handover(&handover, self.state.now);
        if self.attach(connection, socket, transport).is_some() {
            self.keep_unread(connection, unread);
            self.queue_pending(connection, false);
        }
    }
}
