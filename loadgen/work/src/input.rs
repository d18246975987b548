//! Inputs of a client pool.

use serde::{Deserialize, Serialize};

/// A client's number among all clients of the plan.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Deserialize, Serialize,
)]
pub struct ClientNumber(pub u32);

/// An event from the I/O driver.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// The stage with this index starts.
    Begin(usize),
    /// The transport has connected.
    Connected(ClientNumber),
    /// The transport failed to connect.
    ConnectFailed(ClientNumber),
    /// Received bytes, not necessarily aligned to packets.
    Bytes(ClientNumber, &'a [u8]),
    /// The transport was closed, by either side.
    Closed(ClientNumber),
    /// Bytes were sent.
    Writable {
        /// The client that owns the connection.
        client: ClientNumber,
        /// Bytes still queued.
        left: usize,
    },
    /// Messages of this pool's publishers arrived at clients of other workers.
    Credits(&'a [Credit]),
}

/// A delivery confirmation for the window of a publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Credit {
    /// The publisher's stream number.
    pub stream: u32,
    /// Sequence number within the stream, starting at 0.
    pub sequence: u32,
    /// Number of deliveries.
    pub copies: u32,
}
