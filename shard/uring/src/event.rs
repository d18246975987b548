//! Events that a driver reports.

use std::io;
use std::os::fd::OwnedFd;

use crate::{ListenerKey, SocketKey};

/// Why bytes could not be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SendFailure(pub(crate) i32);

impl SendFailure {
    /// The OS error.
    #[must_use]
    pub fn error(self) -> io::Error {
        io::Error::from_raw_os_error(self.0)
    }
}

/// An I/O event since the last reap. `tag` is the caller's value for the socket.
#[derive(Debug)]
pub enum Event {
    /// A connection was accepted. It inherits the listener's socket options.
    Accepted {
        /// The listener.
        listener: ListenerKey,
        /// The connection, to attach here or to send elsewhere; dropping it closes it.
        socket: OwnedFd,
    },
    /// An accept failed, usually for lack of descriptors. The listener is paused until
    /// [`crate::Driver::rearm_listeners`].
    AcceptFailed {
        /// The listener.
        listener: ListenerKey,
        /// The OS error.
        error: io::Error,
    },
    /// The socket is closed and its key is stale. This is its last event.
    Closed {
        /// The socket, no longer valid.
        socket: SocketKey,
        /// Its tag.
        tag: u64,
    },
    /// An outbound connection is established.
    Connected {
        /// The socket.
        socket: SocketKey,
        /// Its tag.
        tag: u64,
    },
    /// An outbound connection attempt failed; close the socket.
    ConnectFailed {
        /// The socket.
        socket: SocketKey,
        /// Its tag.
        tag: u64,
        /// The OS error.
        error: io::Error,
    },
    /// Data, the end of the stream or an error is ready. Edge-triggered: a caller that does not
    /// drain the socket must remember to read again.
    Readable {
        /// The socket.
        socket: SocketKey,
        /// Its tag.
        tag: u64,
        /// The end of the stream or an error is pending. Receive until it is returned, because no
        /// further event follows.
        ended: bool,
    },
    /// A send failed and queued data was discarded; close the socket.
    SendFailed {
        /// The socket.
        socket: SocketKey,
        /// Its tag.
        tag: u64,
        /// The OS error.
        failure: SendFailure,
    },
    /// The kernel accepted data for sending.
    Sent {
        /// The socket.
        socket: SocketKey,
        /// Its tag.
        tag: u64,
        /// Bytes accepted.
        bytes: usize,
        /// Bytes still queued.
        left: usize,
    },
    /// Another thread woke the driver.
    Woken,
}
