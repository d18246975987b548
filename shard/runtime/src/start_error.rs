//! Why shards do not start.

use std::io;
use std::net::SocketAddr;

use shard_uring::ProbeError;

use crate::listening::ListenAddress;

/// Why the shards did not start. Nothing runs, and all sockets are closed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Nobody wants the shards any more.
    #[error("startup was cancelled")]
    CalledOff,
    /// A listener has no socket.
    #[error("listen on {address}: {source}")]
    Listen {
        /// Where.
        address: ListenAddress,
        /// The kernel's reason.
        source: io::Error,
    },
    /// This machine does not let shards run.
    #[error(transparent)]
    Probe(#[from] ProbeError),
    /// The processors can't be found out.
    #[error("read this machine's processors below /sys, which must be mounted: {0}")]
    Processors(String),
    /// A QUIC listener's TLS is no use for QUIC.
    #[error("listen on {0}: QUIC needs TLS 1.3 with the suite TLS_AES_128_GCM_SHA256")]
    QuicTls(SocketAddr),
    /// The settings name no core, or more than there may be shards.
    #[error("{0} shards were requested; the number must be from 1 to 256")]
    ShardCount(usize),
    /// The store can't be used; nothing in it has changed.
    #[error("{0}")]
    Store(String),
    /// A shard's thread did not come up.
    #[error("start a shard's thread: {0}")]
    Thread(String),
}
