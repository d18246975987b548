//! The send buffer of a QUIC stream.

use shard_quic::{Endpoint, QuicKey, StreamId, WriteError};

use crate::limits::{SPARE_BUFFER_BYTES_MAX, SPARE_BUFFERS};

/// MQTT bytes that wait to be written to a stream.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    bytes: Vec<u8>,
    /// Length of the prefix that is already written.
    written: usize,
}

/// The client has stopped the stream, or the stream is closed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamStopped;

impl Outgoing {
    pub(crate) const fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Appends bytes, using a buffer from `spare` if it needs one. Returns their offset for [`Self::patch`].
    pub(crate) fn push(&mut self, bytes: &[u8], spare: &mut Vec<Vec<u8>>) -> usize {
        if self.bytes.capacity() == 0 {
            self.bytes = spare.pop().unwrap_or_default();
        } else if self.written > self.bytes.len() / 2 {
            self.bytes.drain(..self.written);
            self.written = 0;
        }
        let offset = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        offset
    }

    /// Overwrites two bytes at `offset`.
    pub(crate) fn patch(&mut self, offset: usize, bytes: [u8; 2]) {
        self.bytes[offset..offset + 2].copy_from_slice(&bytes);
    }

    /// The buffered bytes. Panics if some are already written.
    pub(crate) fn as_mut_slice(&mut self) -> &mut [u8] {
        assert!(
            self.written == 0,
            "output is dispatched before it is written"
        );
        &mut self.bytes
    }

    /// Discards the contents and recycles the buffer.
    pub(crate) fn clear(&mut self, spare: &mut Vec<Vec<u8>>) {
        self.written = 0;
        let mut buffer = core::mem::take(&mut self.bytes);
        buffer.clear();
        recycle_buffer(spare, buffer);
    }

    /// The number of unwritten bytes.
    pub(crate) fn left(&self) -> usize {
        self.bytes.len() - self.written
    }

    /// Writes as much as flow control allows and returns the byte count. Once everything is written, the buffer is
    /// recycled and [`Self::is_empty`] is true.
    ///
    /// # Errors
    ///
    /// Fails if the stream is stopped or closed. The remaining bytes are discarded.
    pub(crate) fn write(
        &mut self,
        endpoint: &mut Endpoint,
        (quic, stream): (QuicKey, StreamId),
        spare: &mut Vec<Vec<u8>>,
    ) -> Result<usize, StreamStopped> {
        let before = self.written;
        while self.written < self.bytes.len() {
            match endpoint.write(quic, stream, &self.bytes[self.written..]) {
                Ok(bytes) => self.written += bytes,
                Err(WriteError::Full) => return Ok(self.written - before),
                Err(WriteError::Closed | WriteError::Stopped(_)) => {
                    self.clear(spare);
                    return Err(StreamStopped);
                }
            }
        }
        let bytes = self.written - before;
        self.clear(spare);
        Ok(bytes)
    }
}

/// Returns an empty buffer to the pool, unless the pool is full or the buffer is too large.
pub(crate) fn recycle_buffer(spare: &mut Vec<Vec<u8>>, buffer: Vec<u8>) {
    let poolable = 1..=SPARE_BUFFER_BYTES_MAX;
    if spare.len() < SPARE_BUFFERS && poolable.contains(&buffer.capacity()) {
        spare.push(buffer);
    }
}
