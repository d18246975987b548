//! An encrypted socket between two nodes.

use shard_uring::{Driver, ReceiveError, SocketKey};

use super::NodeStream;

/// An open connection.
#[derive(Debug)]
pub(crate) struct SecureChannel {
    pub(crate) socket: SocketKey,
    stream: NodeStream,
    is_readable: bool,
    /// The stream ends after the bytes that are still buffered.
    has_ended: bool,
}

/// The connection was closed, broke, or failed authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChannelClosed;

impl SecureChannel {
    pub(crate) const fn new(socket: SocketKey, stream: NodeStream) -> Self {
        Self {
            socket,
            stream,
            is_readable: false,
            has_ended: false,
        }
    }

    /// Records a readiness event. `ended` means that the peer has closed the stream, or it has failed.
    pub(crate) fn readable(&mut self, ended: bool) {
        self.is_readable = true;
        self.has_ended |= ended;
    }

    /// Maximum plaintext size of a record.
    pub(crate) const fn record_bytes(&self) -> usize {
        self.stream.record_bytes()
    }

    /// Whether there may be more to receive.
    pub(crate) const fn is_readable(&self) -> bool {
        self.is_readable
    }

    /// Reads once into `buffer`, and passes the plaintext to `consume` in order.
    pub(crate) fn receive(
        &mut self,
        driver: &mut Driver,
        buffer: &mut [u8],
        consume: impl FnMut(&[u8]),
    ) -> Result<(), ChannelClosed> {
        match driver.receive(self.socket, buffer) {
            Ok(bytes) => {
                self.is_readable = self.has_ended || bytes == buffer.len();
                let opened = self.stream.open_in_place(&mut buffer[..bytes], consume);
                opened.map_err(|_| ChannelClosed)
            }
            Err(ReceiveError::Empty) if !self.has_ended => {
                self.is_readable = false;
                Ok(())
            }
            Err(ReceiveError::Empty | ReceiveError::Broken(_) | ReceiveError::Finished) => {
                Err(ChannelClosed)
            }
        }
    }

    /// Lets `write` append to the socket's output buffer, and encrypts the bytes there. `expected` is a capacity hint that
    /// covers this call and the following ones.
    pub(crate) fn send_with(
        &mut self,
        driver: &mut Driver,
        expected: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        // Allow for the overhead of each record, which holds tens of kilobytes.
        let capacity = expected + expected / 256 + 64;
        if let Some(output) = driver.output(self.socket, capacity) {
            output.push_with(|out| {
                out.reserve(capacity);
                self.stream.seal_with(out, write);
            });
        }
    }

    /// Encrypts and queues `plain`, leaving it empty.
    pub(crate) fn send(&mut self, driver: &mut Driver, plain: &mut Vec<u8>) {
        self.send_with(driver, plain.len(), |out| out.append(plain));
    }
}
