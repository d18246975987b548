//! The driver's inputs to an engine.

use core::net::SocketAddr;

use shard_session::Aside;
use store_model::Event;
use wire_message::ShardId;
use wire_mqtt::PacketId;

use super::control::ControlInput;
use super::ring::{RingMessage, RingReply};
use crate::key::ConnectionKey;

/// Something that happened outside, apart from bytes (see [`crate::Engine::received`]).
#[derive(Debug)]
pub enum Input {
    /// A shard answered a request.
    Answer {
        /// Who answered.
        from: ShardId,
        /// What.
        answer: RingReply,
    },
    /// Streams of the client's take no deliveries, or take them again. Before [`Self::Sent`] for bytes of these.
    Aside {
        /// The connection.
        connection: ConnectionKey,
        /// What became of them.
        aside: Box<Aside>,
    },
    /// The transport is gone, and every byte that came before was consumed. Not to be told for a
    /// connection that the engine closed or handed over.
    Closed {
        /// The connection.
        connection: ConnectionKey,
    },
    /// The control side wants something.
    Control(Box<ControlInput>),
    /// Another shard has made durable what this shard's entries up to `through` had it write.
    Durable {
        /// Which shard.
        from: ShardId,
        /// The number of the last of the entries, counted from 1 without handovers.
        through: u64,
    },
    /// A shard sent an entry. [`RingMessage::Adopt`] does not come this way: see
    /// [`crate::Engine::accept_handover`].
    Entry {
        /// Who sent it.
        from: ShardId,
        /// What.
        entry: RingMessage,
    },
    /// The client has another address now, on the same connection.
    Moved {
        /// The connection.
        connection: ConnectionKey,
        /// Where the client is.
        peer: SocketAddr,
    },
    /// The ring of entries to a shard has this many free slots.
    Room {
        /// The shard at the other end.
        to: ShardId,
        /// Free slots now.
        slots: usize,
    },
    /// This many bytes for the connection were taken by the kernel.
    Sent {
        /// The connection.
        connection: ConnectionKey,
        /// How many.
        bytes: u32,
    },
    /// The store says something.
    Store(Event),
    /// A stream of the client's has ended that may not have delivered everything. The client has others.
    StreamLost {
        /// The connection.
        connection: ConnectionKey,
        /// The packet ids of what was under way on it.
        deliveries: Vec<PacketId>,
    },
    /// The process is to end: tell clients, publish what is due.
    Stop,
}

/// What became of bytes given to [`crate::Engine::received`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    /// How many the engine is done with, from the front. The driver keeps the rest.
    pub consumed: usize,
    /// What the driver does next.
    pub next: Next,
}

/// What the driver does after feeding a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Feed the rest again in the next turn: this connection has had its share of this one.
    Again,
    /// Nothing more: the outputs close the connection or hand it over.
    Gone,
    /// Read on; the packet at the front of the rest has `wanted` bytes in all as far as is known.
    More {
        /// Bytes from the front of the rest, at least one more than the rest has.
        wanted: usize,
    },
    /// Do not read, and do not tell [`Input::Closed`], until [`Output::Resume`] comes: then feed
    /// the rest again.
    ///
    /// [`Output::Resume`]: crate::Output::Resume
    Paused,
}
