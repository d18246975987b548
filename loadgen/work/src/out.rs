//! Outputs of a client pool.

use core::net::{IpAddr, SocketAddr};

use crate::{ClientNumber, Credit};

/// An I/O operation. The caller must execute actions in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Open a transport, and answer with `Input::Connected` or `Input::ConnectFailed`.
    Connect {
        /// The client that owns the connection.
        client: ClientNumber,
        /// The remote address.
        broker: SocketAddr,
        /// The source address; `None` lets the kernel choose.
        local: Option<IpAddr>,
    },
    /// Send the next bytes of [`Out::bytes`], and answer with `Input::Writable` when they are sent.
    Send {
        /// The client that owns the connection.
        client: ClientNumber,
        /// Number of bytes to send.
        bytes: usize,
    },
    /// Close the transport, and answer with `Input::Closed`.
    Close {
        /// The client that owns the connection.
        client: ClientNumber,
        /// Close immediately instead of flushing queued bytes first.
        abrupt: bool,
    },
    /// Change the source address without notifying the broker, as in NAT rebinding.
    Move(ClientNumber),
    /// Stop reading.
    Pause(ClientNumber),
    /// Read again.
    Resume(ClientNumber),
    /// Forward a credit to another worker.
    Credits {
        /// Index of the publisher's worker.
        worker: u16,
        /// The deliveries to confirm.
        credit: Credit,
    },
}

/// Caller-owned output buffers, to be cleared once their actions have been executed.
#[derive(Debug, Default)]
pub struct Out {
    /// Outgoing bytes, consumed in order by [`Action::Send`].
    pub bytes: Vec<u8>,
    /// Pending actions.
    pub actions: Vec<Action>,
    /// Length of the prefix of [`Self::bytes`] that send actions cover.
    assigned: usize,
}

impl Out {
    /// Empties both buffers and keeps their memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.actions.clear();
    }

    /// Treats all existing bytes as covered by send actions, at the start of a call.
    pub(crate) fn begin(&mut self) {
        self.assigned = self.bytes.len();
    }

    /// Number of bytes that no send action covers yet.
    pub(crate) fn unassigned(&self) -> usize {
        self.bytes.len() - self.assigned
    }

    /// Adds the unassigned bytes to a send action for `client` and returns their number.
    pub(crate) fn emit_send(&mut self, client: ClientNumber) -> usize {
        let bytes = self.unassigned();
        self.assigned = self.bytes.len();
        if bytes == 0 {
            return 0;
        }
        if let Some(Action::Send {
            client: last,
            bytes: queued,
        }) = self.actions.last_mut()
            && *last == client
        {
            *queued += bytes;
        } else {
            self.actions.push(Action::Send { client, bytes });
        }
        bytes
    }

    /// Drops the unassigned bytes.
    pub(crate) fn discard(&mut self) {
        self.bytes.truncate(self.assigned);
    }
}
