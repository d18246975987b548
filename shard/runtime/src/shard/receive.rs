//! What arrives: completions of the driver, and entries of other shards.

use std::os::fd::OwnedFd;

use shard_engine::{ConnectionKey, Input};
use shard_uring::{Event, SocketKey};
use tracing::warn;

use super::Shard;
use crate::cluster::Wiring;
use crate::limits::{ACCEPT_REST, ENTRIES_PER_TURN_MAX};
use crate::lingering::LingeringKey;
use crate::links::{Carried, Transfer};
use crate::teller::Told;
use crate::transport::Transport;

/// Marks tags of lingering sockets. Keys leave the top bits free.
const LINGERS: u64 = 1 << 63;

/// Marks, beside [`LINGERS`], tags of sockets to and from other nodes.
const NODES: u64 = 1 << 62;

/// Whom an event is about.
#[derive(Clone, Copy)]
pub(super) enum Owner {
    Connection(ConnectionKey),
    Lingering(LingeringKey),
    Node(Wiring),
}

impl Owner {
    pub(super) fn of(tag: u64) -> Self {
        if tag & LINGERS == 0 {
            Self::Connection(ConnectionKey::from_bits(tag))
        } else if tag & NODES != 0 {
            Self::Node(Wiring::from_bits(tag & !(LINGERS | NODES)))
        } else {
            Self::Lingering(LingeringKey::from_bits(tag & !LINGERS))
        }
    }
}

pub(super) fn lingering_tag(key: LingeringKey) -> u64 {
    key.to_bits() | LINGERS
}

pub(super) fn node_tag(wiring: Wiring) -> u64 {
    wiring.to_bits() | LINGERS | NODES
}

impl Shard {
    pub(super) fn take_events(&mut self) {
        let mut events = core::mem::take(&mut self.state.events);
        self.driver.reap(&mut events);
        for event in events.drain(..) {
            self.take_event(event);
        }
        self.state.events = events;
    }

    /// Takes what the kernel has sent at once. What follows from it is flushed in the next turn,
    /// which comes without a sleep.
    pub(super) fn take_sent(&mut self) {
        let mut events = core::mem::take(&mut self.state.events);
        self.driver.take_events(&mut events);
        for event in events.drain(..) {
            self.take_event(event);
        }
        self.state.events = events;
    }

    /// The same in the middle of a turn, if something was sent early.
    pub(super) fn take_sent_early(&mut self) {
        if core::mem::take(&mut self.state.has_sent_early) {
            self.take_sent();
        }
    }

    fn take_event(&mut self, event: Event) {
        match event {
            Event::Accepted { listener, socket } => self.accept(listener, socket),
            Event::AcceptFailed { listener, error } => {
                // Once, not ten times a second, until it works again.
                if !self.state.accept_fails {
                    warn!(code = "accept_failed", listener = listener.index(), %error, "A listener could not accept a connection");
                }
                self.state.accept_fails = true;
                self.state.accept_again = Some(self.state.now + ACCEPT_REST);
            }
            Event::Readable { socket, tag, ended } => match Owner::of(tag) {
                Owner::Connection(connection) => self.readable(connection, ended),
                Owner::Lingering(lingering) => self.linger_on(lingering),
                Owner::Node(wiring) => self.node_readable(wiring, socket, ended),
            },
            Event::Sent {
                tag, bytes, left, ..
            } => match Owner::of(tag) {
                Owner::Connection(connection) => self.sent(connection, bytes, left),
                Owner::Lingering(lingering) if left == 0 => self.linger_on(lingering),
                Owner::Lingering(_) | Owner::Node(_) => {}
            },
            // What has arrived before the connection broke is still there to be received, its end too.
            Event::SendFailed { socket, tag, .. } => match Owner::of(tag) {
                Owner::Connection(connection) => {
                    if let Some(io) = self.state.connections.get_mut(connection) {
                        io.broken = true;
                    }
                    self.release(connection);
                    self.readable(connection, true);
                }
                Owner::Lingering(lingering) => {
                    self.state.lingering.remove(lingering);
                    self.driver.close(socket);
                }
                Owner::Node(wiring) => self.node_readable(wiring, socket, true),
            },
            // Shards connect to nobody; a closed socket was let go before; a wake is its own message.
            Event::Closed { .. }
            | Event::Connected { .. }
            | Event::ConnectFailed { .. }
            | Event::Woken => {}
        }
    }

    fn sent(&mut self, connection: ConnectionKey, bytes: usize, left: usize) {
        let io = self.state.connections.get_mut(connection);
        let bytes = if io.is_some_and(|io| io.layered) {
            self.layers_sent(connection, bytes, left)
        } else {
            u32::try_from(bytes).unwrap_or(u32::MAX)
        };
        if bytes > 0 {
            self.tell(Input::Sent { connection, bytes });
        }
    }

    pub(super) fn readable(&mut self, connection: ConnectionKey, ended: bool) {
        if let Some(io) = self.state.connections.get_mut(connection) {
            io.readable = true;
            io.ended |= ended;
            self.queue(connection);
        }
    }

    /// Takes in the socket of a connection that the engine has just made. It is watched once it was
    /// served.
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
                        // Timers stay behind on a handover.
                        stream.armed = None;
                    }
                    io.layered = true;
                    // What its layers have begun on another shard goes on here.
                    io.readable = transport.is_unfinished();
                    self.state.transports.insert(connection, transport);
                }
                Some(socket)
            }
            Err(_full) => {
                self.tell(Input::Closed { connection });
                None
            }
        }
    }

    pub(super) fn take_entries(&mut self) {
        for index in 0..self.links.len() {
            let from = self.links[index].peer;
            // Answers first: they release what waits, and there is always room for them.
            while let Ok(told) = self.links[index].told_in.pop() {
                self.tell(match told {
                    Told::Answer(answer) => Input::Answer { from, answer },
                    Told::Durable(through) => Input::Durable { from, through },
                });
            }
            let mut entries = 0;
            for _ in 0..self.links[index].waiting() {
                if self.engine.defers_entries(from) {
                    break;
                }
                match self.links[index].entries_in.pop() {
                    Ok(Carried::Entry(entry)) => {
                        self.tell(Input::Entry { from, entry });
                        self.take_sent_early();
                        entries += 1;
                    }
                    // Messages don't wait behind a crowd of clients, which stands in line here.
                    Ok(Carried::Adopt(transfer)) => self.adopt(*transfer),
                    Err(_empty) => break,
                }
                if entries == ENTRIES_PER_TURN_MAX {
                    break;
                }
            }
            self.take_crossings(index);
            self.state.unfinished |= !self.links[index].is_empty();
        }
    }

    fn adopt(&mut self, transfer: Transfer) {
        let Transfer {
            handover,
            socket,
            transport,
            unread,
        } = transfer;
        let connection = self.engine.accept_handover(&handover, self.state.now);
        if self.attach(connection, socket, transport).is_some() {
            self.keep_unread(connection, unread);
            self.line_up(connection, false);
        }
    }
}
