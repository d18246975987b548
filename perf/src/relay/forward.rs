//! Receiving, forwarding to sinks and acknowledging to sources.

use std::sync::Arc;

use shard_uring::{Driver, ReceiveError, SharedBytes, SocketKey};

use super::channels::Channel;
use super::frames::{InvalidFrame, complete_length};
use super::limits::{ACK_BYTES_MAX, FRAME_BYTES_MAX};
use super::peers::Source;

/// The fixed acknowledgement for every message.
const ACKNOWLEDGEMENT: [u8; 4] = [0x40, 0x02, 0x00, 0x01];

/// The next step after a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// More data may be available.
    Again,
    /// No data is available, or the peer is paused.
    Idle,
    /// Close the connection.
    Close,
}

/// Receives once and returns the byte count and next step. A hang-up (`ended`) is signalled only
/// once, so reading then continues to the end of the stream.
pub(super) fn receive(
    driver: &mut Driver,
    socket: SocketKey,
    ended: bool,
    buffer: &mut [u8],
) -> (usize, Outcome) {
    match driver.receive(socket, buffer) {
        Ok(bytes) if ended || bytes == buffer.len() => (bytes, Outcome::Again),
        Ok(bytes) => (bytes, Outcome::Idle),
        Err(ReceiveError::Empty) => (0, Outcome::Idle),
        Err(ReceiveError::Broken(_) | ReceiveError::Finished) => (0, Outcome::Close),
    }
}

/// Queues bytes for every sink, or for the next one of a shared channel: a copy for one, the same bytes for many.
pub(super) fn push(driver: &mut Driver, channel: &mut Channel, bytes: &[u8]) {
    let mut sinks = &channel.sinks[..];
    if sinks.is_empty() || bytes.is_empty() {
        return;
    }
    if let Some(turn) = &mut channel.turn {
        *turn = (*turn + 1) % sinks.len();
        sinks = &sinks[*turn..=*turn];
    }
    if let [sink] = sinks {
        if let Some(output) = driver.output(sink.socket, bytes.len()) {
            output.push(bytes);
        }
        return;
    }
    let shared = SharedBytes::new(Arc::new(bytes.to_vec()), |bytes| bytes);
    for sink in sinks {
        if let Some(output) = driver.output(sink.socket, 0) {
            output.push_shared(shared.clone());
        }
    }
}

/// Queues the complete frames in `tail` and `received`, and returns the remainder.
pub(super) fn push_framed(
    driver: &mut Driver,
    channel: &mut Channel,
    tail: &[u8],
    received: &[u8],
) -> Result<Vec<u8>, InvalidFrame> {
    if tail.is_empty() {
        let end = complete_length(received)?;
        push(driver, channel, &received[..end]);
        return Ok(received[end..].to_vec());
    }
    let mut bytes = [tail, received].concat();
    let end = complete_length(&bytes)?;
    push(driver, channel, &bytes[..end]);
    bytes.drain(..end);
    if bytes.len() > FRAME_BYTES_MAX {
        return Err(InvalidFrame);
    }
    Ok(bytes)
}

impl Source {
    /// Queues an acknowledgement for each message that `bytes` more bytes complete.
    pub(super) fn acknowledge(&mut self, driver: &mut Driver, socket: SocketKey, bytes: usize) {
        if self.acknowledge_every == 0 {
            return;
        }
        self.unacknowledged += bytes;
        let messages = self.unacknowledged / self.acknowledge_every;
        self.unacknowledged %= self.acknowledge_every;
        let size = messages * ACKNOWLEDGEMENT.len();
        if messages > 0
            && let Some(output) = driver.output(socket, size)
        {
            for _ in 0..messages {
                output.push(&ACKNOWLEDGEMENT);
            }
        }
        self.full = driver.queued_bytes(socket) > ACK_BYTES_MAX;
    }
}
