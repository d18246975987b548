//! Frames and encrypts outgoing MQTT.

use std::sync::Arc;

use shard_uring::{Driver, OutputBuffer, SocketKey};
use wire_framing::{CloseCode, MessageHead};
use wire_message::Message;

use super::{Scratch, Transport};
use crate::limits::{SEAL_BYTES_MAX, SEAL_BYTES_MIN};
use crate::quic::recycle_buffer;
use crate::refusal;
use crate::send_queue::shared_payload;

/// Headroom for a WebSocket frame header. It is larger than a header because, on AMD CPUs, a large copy is twenty times
/// slower if the destination's page offset is less than 32 bytes past the source's, and both buffers may be
/// page-aligned.
const HEAD_ROOM: usize = 64;

const _: () = assert!(HEAD_ROOM >= MessageHead::BYTES_MAX);

impl Transport {
    /// Whether there is output for [`Self::write`].
    pub(crate) const fn has_staged(&self) -> bool {
        !self.staged.is_empty() || self.is_waiting()
    }

    /// Whether output waits for the socket to drain.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Buffers MQTT bytes until [`Self::write`], using a buffer from `spare` if it needs one. Patches in `packet_id` at
    /// its offset.
    pub(crate) fn stage(
        &mut self,
        bytes: &[u8],
        packet_id: Option<(usize, [u8; 2])>,
        spare: &mut Vec<Vec<u8>>,
    ) {
        if let Some(waiting) = &mut self.waiting {
            return waiting.push(bytes, packet_id);
        }
        if self.staged.is_empty() {
            self.staged = spare.pop().unwrap_or_default();
            if self.web_socket.is_some() {
                self.staged.extend_from_slice(&[0; HEAD_ROOM]);
            }
        }
        let staged = &mut self.staged;
        if let Some(tls) = &self.tls
            && self.web_socket.is_none()
        {
            // Insert the ID while staging, because record boundaries shift later offsets.
            let (before, rest) = bytes.split_at(packet_id.map_or(0, |(at, _)| at));
            if let Some((_, id)) = packet_id {
                tls.stage(before, staged);
                tls.stage(&id, staged);
                tls.stage(&rest[id.len()..], staged);
            } else {
                tls.stage(rest, staged);
            }
            return;
        }
        let offset = staged.len();
        staged.extend_from_slice(bytes);
        if let Some((at, id)) = packet_id {
            staged[offset + at..offset + at + id.len()].copy_from_slice(&id);
        }
    }

    /// Buffers the payload of a PUBLISH whose header is staged. It is copied only if it fits into the next send.
    pub(crate) fn stage_payload(&mut self, message: Arc<Message>, spare: &mut Vec<Vec<u8>>) {
        let copied = self.unsent as usize + self.staged.len() + message.payload().len();
        if self.waiting.is_none() && copied <= self.seal_bytes() {
            self.stage(message.payload(), None, spare);
        } else {
            self.waiting
                .get_or_insert_default()
                .push_shared(shared_payload(message));
        }
    }

    /// Frames and encrypts output for the socket. If some [is left](Self::is_waiting), call it again when the socket has drained.
    pub(crate) fn write(
        &mut self,
        (driver, socket): (&mut Driver, SocketKey),
        scratch: &mut Scratch,
        spare: &mut Vec<Vec<u8>>,
    ) {
        if self.waiting.is_some() {
            self.write_waiting((driver, socket), scratch, spare);
        } else {
            self.write_staged((driver, socket), scratch, spare);
        }
    }

    fn write_staged(
        &mut self,
        (driver, socket): (&mut Driver, SocketKey),
        scratch: &mut Scratch,
        spare: &mut Vec<Vec<u8>>,
    ) {
        if !self.staged.is_empty()
            && let Some(output) = driver.output(socket, self.staged.len())
        {
            let buffer = self.seal(output, scratch);
            recycle_buffer(spare, buffer);
        }
    }

    /// Sends one part after the other until the socket blocks, which leaves at most one part in its output buffer.
    fn write_waiting(
        &mut self,
        (driver, socket): (&mut Driver, SocketKey),
        scratch: &mut Scratch,
        spare: &mut Vec<Vec<u8>>,
    ) {
        while driver.queued_bytes(socket) == 0
            && let Some(mut waiting) = self.waiting.take()
        {
            let part_bytes = self.seal_bytes();
            let mut room = part_bytes.saturating_sub(self.staged.len());
            while room > 0
                && let Some(bytes) = waiting.pop(room)
            {
                self.stage(&bytes, None, spare);
                room -= bytes.len();
            }
            self.write_staged((driver, socket), scratch, spare);
            if waiting.is_empty() {
                return;
            }
            self.waiting = Some(waiting);
            driver.flush_socket(socket);
            self.records_taken = if driver.queued_bytes(socket) == 0 {
                let records = u8::try_from(part_bytes / SEAL_BYTES_MIN).unwrap_or(u8::MAX);
                self.records_taken.saturating_add(records)
            } else {
                self.records_taken / 2
            };
        }
    }

    /// The size of the next part: an eighth of what the socket has taken, so that a fast link needs few system calls.
    fn seal_bytes(&self) -> usize {
        (usize::from(self.records_taken / 8) * SEAL_BYTES_MIN).clamp(SEAL_BYTES_MIN, SEAL_BYTES_MAX)
    }

    /// Moves the staged bytes to `output`, as one WebSocket message and as few TLS records as possible. An empty output buffer
    /// takes the buffer without a copy, except for WebSocket over TLS. Returns a buffer to recycle.
    fn seal(&mut self, output: &mut OutputBuffer, scratch: &mut Scratch) -> Vec<u8> {
        let mut staged = core::mem::take(&mut self.staged);
        if let Some(tls) = &mut self.tls
            && self.web_socket.is_none()
        {
            match tls.seal(&mut staged, &mut scratch.wire) {
                Ok(plain_len) => self.unsent += length(plain_len),
                Err(error) => _ = self.fail(refusal::of_tls(&error), &error),
            }
            self.has_sent_mqtt = true;
            if !scratch.wire.is_empty() {
                output.push_vec(&mut scratch.wire);
            }
            output.push_from(&mut staged, 0);
            return staged;
        }
        let mut start = 0;
        if let Some(web_socket) = &self.web_socket {
            let payload = staged.len().saturating_sub(HEAD_ROOM);
            if payload == 0 || !web_socket.is_open() {
                staged.clear();
                return staged;
            }
            let head = MessageHead::new(payload);
            start = HEAD_ROOM - head.len();
            staged[start..HEAD_ROOM].copy_from_slice(&head);
            self.unsent += length(payload);
        } else {
            self.unsent += length(staged.len());
        }
        self.has_sent_mqtt = true;
        if self.tls.is_some() {
            self.encrypt(&staged[start..], &mut scratch.wire);
            output.push_vec(&mut scratch.wire);
            staged.clear();
        } else {
            output.push_from(&mut staged, start);
        }
        staged
    }

    /// Returns the MQTT byte count to report to the engine after the socket has sent `bytes`, with `left` still queued.
    ///
    /// The engine does not count framing overhead, so sent bytes are attributed to MQTT first. An empty queue means
    /// that all MQTT bytes are sent.
    pub(crate) fn sent(&mut self, bytes: usize, left: usize) -> u32 {
        let written = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.control_end = self.control_end.saturating_sub(written);
        self.control_bytes = self.control_bytes.min(self.control_end);
        let sent = if left == 0 {
            self.unsent
        } else {
            length(bytes).min(self.unsent)
        };
        self.unsent -= sent;
        match &mut self.gateway {
            Some(stream) => stream.sent(sent, self.unsent),
            None => sent,
        }
    }

    /// Writes the WebSocket close frame with `code` and the TLS close alert, where they apply.
    pub(crate) fn close(&mut self, code: CloseCode, scratch: &mut Scratch) {
        if self.tls.is_none() && self.settings.tls.is_some() {
            // The handshake worker holds the TLS state.
            return;
        }
        let mut close_frame = core::mem::take(&mut scratch.reply);
        if let Some(web_socket) = &mut self.web_socket {
            web_socket.close(code, &mut close_frame);
        }
        self.reply(&close_frame, &mut scratch.wire);
        close_frame.clear();
        scratch.reply = close_frame;
        if let Some(tls) = &mut self.tls {
            tls.close(&mut scratch.wire);
        }
    }

    /// Appends WebSocket control output to `wire`, encrypted if the connection uses TLS.
    pub(super) fn reply(&mut self, bytes: &[u8], wire: &mut Vec<u8>) {
        if !bytes.is_empty() {
            self.encrypt(bytes, wire);
        }
    }

    fn encrypt(&mut self, bytes: &[u8], wire: &mut Vec<u8>) {
        let Some(tls) = &mut self.tls else {
            wire.extend_from_slice(bytes);
            return;
        };
        if let Err(error) = tls.send(bytes, wire) {
            self.fail(refusal::of_tls(&error), &error);
        }
    }
}

pub(super) fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a client's output per turn is bounded")
}
