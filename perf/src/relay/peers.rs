//! The connections of the relay, by number.

use shard_uring::SocketKey;

use super::header::HEADER_BYTES;

/// One connection.
pub(super) struct Peer {
    pub(super) socket: SocketKey,
    pub(super) state: PeerState,
    /// Whether it is in the ready list.
    pub(super) queued: bool,
    /// Whether the end of its stream waits to be received.
    pub(super) ended: bool,
}

/// The role and state of a connection.
pub(super) enum PeerState {
    /// The header is incomplete.
    New {
        header: [u8; HEADER_BYTES],
        received: usize,
    },
    Sink {
        channel: u32,
        /// It has too much queued, and its sources wait for it.
        full: bool,
    },
    Source(Source),
}

/// A connection that sends.
#[derive(Default)]
pub(super) struct Source {
    pub(super) channel: u32,
    /// Bytes of one message; 0: nothing is acknowledged.
    pub(super) acknowledge_every: usize,
    /// Bytes received of the current message.
    pub(super) unacknowledged: usize,
    /// The start of a frame whose rest has not arrived; only where sources share a channel.
    pub(super) tail: Vec<u8>,
    /// It has too many acknowledgements queued to be read.
    pub(super) full: bool,
}

/// All connections; numbers are reused after the socket is closed.
#[derive(Default)]
pub(super) struct Peers {
    slots: Vec<Option<Peer>>,
    free: Vec<usize>,
}

impl Peers {
    /// The number that the next connection gets.
    pub(super) fn next_number(&mut self) -> usize {
        if self.free.is_empty() {
            self.free.push(self.slots.len());
            self.slots.push(None);
        }
        *self.free.last().expect("a free slot was just added")
    }

    /// Adds a connection under [`Self::next_number`].
    pub(super) fn insert(&mut self, socket: SocketKey) {
        let number = self.next_number();
        self.free.pop();
        self.slots[number] = Some(Peer {
            socket,
            state: PeerState::New {
                header: [0; HEADER_BYTES],
                received: 0,
            },
            queued: false,
            ended: false,
        });
    }

    pub(super) fn peer(&mut self, number: usize) -> Option<&mut Peer> {
        self.slots.get_mut(number)?.as_mut()
    }

    /// Removes a connection; its number stays reserved until [`Self::release`].
    pub(super) fn remove(&mut self, number: usize) -> Option<Peer> {
        self.slots.get_mut(number)?.take()
    }

    /// Lets the number of a removed connection be used again.
    pub(super) fn release(&mut self, number: usize) {
        self.free.push(number);
    }
}
