//! Encryption of connections between nodes.

use cluster_link::link::{RECORD_BYTES, SealedStream};
use shard_tls::TlsStream;

/// The encryption state of one end of a connection. It uses either TLS or the cluster key, never both.
#[derive(Debug)]
pub enum NodeStream {
    /// Keys derived from the cluster key, for nodes without certificates.
    Key(Box<SealedStream>),
    /// Mutual TLS.
    Tls(TlsStream),
}

/// Received data failed authentication, or the peer closed the stream. The connection is unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the connection was closed, or received data failed authentication")]
pub struct Unreadable;

impl NodeStream {
    /// Whether the connection uses mutual TLS.
    #[must_use]
    pub const fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    /// Maximum plaintext size of a record. Larger writes are split, which costs a copy.
    #[must_use]
    pub const fn record_bytes(&self) -> usize {
        match self {
            Self::Key(_) => RECORD_BYTES,
            Self::Tls(_) => TlsStream::RECORD_BYTES,
        }
    }

    /// Encrypts the bytes that `write` appends to `out`.
    pub fn seal_with(&mut self, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        match self {
            Self::Key(stream) => stream.seal_with(out, write),
            Self::Tls(stream) => stream.seal_with(out, write),
        }
    }

    /// Decrypts `bytes` and appends the plaintext to `plain`.
    ///
    /// # Errors
    ///
    /// On [`Unreadable`], close the connection. Plaintext appended before the error is valid.
    pub fn open(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), Unreadable> {
        match self {
            Self::Key(stream) => stream.open(bytes, plain).map_err(|_| Unreadable),
            Self::Tls(stream) => stream.open(bytes, plain).map_err(|_| Unreadable),
        }
    }
    /// Decrypts `bytes` and passes the plaintext to `consume`, in order. Only [`Self::Key`] avoids a copy.
    ///
    /// # Errors
    ///
    /// On [`Unreadable`], close the connection. Plaintext passed before the error is valid.
    pub fn open_in_place(
        &mut self,
        bytes: &mut [u8],
        mut consume: impl FnMut(&[u8]),
    ) -> Result<(), Unreadable> {
        match self {
            Self::Key(stream) => stream.open_in_place(bytes, consume).map_err(|_| Unreadable),
            Self::Tls(stream) => {
                let mut plain = Vec::with_capacity(bytes.len());
                let opened = stream.open(bytes, &mut plain);
                consume(&plain);
                opened.map_err(|_| Unreadable)
            }
        }
    }
}
