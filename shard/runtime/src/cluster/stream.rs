//! What seals the bytes of a connection with another node.

use cluster_link::link::{RECORD_BYTES, SealedStream};
use shard_tls::TlsStream;

/// One end of a connection that is sealed once: by TLS, or with what follows from the cluster's key.
#[derive(Debug)]
pub enum NodeStream {
    /// The nodes have no certificates.
    Key(Box<SealedStream>),
    /// Both have shown certificates.
    Tls(TlsStream),
}

/// What came was not sealed by the other end, or is its last word. The connection is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the connection was closed, or received data failed authentication")]
pub struct Unreadable;

impl NodeStream {
    /// Whether both nodes have shown certificates.
    #[must_use]
    pub const fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Bytes that are sealed as one. More are divided, which costs a copy.
    #[must_use]
    pub const fn record_bytes(&self) -> usize {
        match self {
            Self::Key(_) => RECORD_BYTES,
            Self::Tls(_) => TlsStream::RECORD_BYTES,
        }
    }

    /// Seals what `write` appends to `out`.
    pub fn seal_with(&mut self, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        match self {
            Self::Key(stream) => stream.seal_with(out, write),
            Self::Tls(stream) => stream.seal_with(out, write),
        }
    }

    /// Takes bytes that came, and appends what was sealed in them to `plain`.
    ///
    /// # Errors
    ///
    /// [`Unreadable`]; close the connection. What was appended before is right.
    pub fn open(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), Unreadable> {
        match self {
            Self::Key(stream) => stream.open(bytes, plain).map_err(|_| Unreadable),
            Self::Tls(stream) => stream.open(bytes, plain).map_err(|_| Unreadable),
        }
    }
    /// Takes bytes that came, and calls `take` with what was sealed in them, in order. With the cluster's key they are
    /// opened where they stand.
    ///
    /// # Errors
    ///
    /// [`Unreadable`]; close the connection. What was taken before is right.
    pub fn open_in_place(
        &mut self,
        bytes: &mut [u8],
        mut take: impl FnMut(&[u8]),
    ) -> Result<(), Unreadable> {
        match self {
            Self::Key(stream) => stream.open_in_place(bytes, take).map_err(|_| Unreadable),
            Self::Tls(stream) => {
                let mut plain = Vec::with_capacity(bytes.len());
                let opened = stream.open(bytes, &mut plain);
                take(&plain);
                opened.map_err(|_| Unreadable)
            }
        }
    }
}
