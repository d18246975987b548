//! MQTT on its way out, through the layers.

use shard_uring::Outbox;
use wire_framing::{CloseCode, MessageHead};

use super::{Scratch, Transport};

/// Room for a frame's head before what is staged. A head needs less, but large copies to fewer than 32 bytes behind
/// their source in its page are twenty times slower on processors of AMD, and both buffers may begin with a page.
const HEAD_ROOM: usize = 64;

const _: () = assert!(HEAD_ROOM >= MessageHead::BYTES_MAX);

impl Transport {
    /// Whether anything waits for [`Self::seal`].
    pub(crate) const fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    /// About how many bytes [`Self::seal`] will make of what was staged.
    pub(crate) const fn staged_bytes(&self) -> usize {
        self.staged.len()
    }

    /// Keeps MQTT bytes until [`Self::seal`], in a buffer from `spare` if there is one; with `packet_id` as the two bytes at its
    /// place.
    pub(crate) fn stage(
        &mut self,
        bytes: &[u8],
        packet_id: Option<(usize, [u8; 2])>,
        spare: &mut Vec<Vec<u8>>,
    ) {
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
            // A place would be hard to find again behind the end of a record.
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
        let place = staged.len();
        staged.extend_from_slice(bytes);
        if let Some((at, id)) = packet_id {
            staged[place + at..place + at + id.len()].copy_from_slice(&id);
        }
    }

    /// Puts all that was staged into `outbox`, as one message and as few records as there can be: the buffer itself, if nothing
    /// waits there, unless it is a message of WebSocket inside TLS. The buffer that is free then is returned.
    pub(crate) fn seal(&mut self, outbox: &mut Outbox, scratch: &mut Scratch) -> Vec<u8> {
        let mut staged = core::mem::take(&mut self.staged);
        if let Some(tls) = &mut self.tls
            && self.web_socket.is_none()
        {
            match tls.seal(&mut staged, &mut scratch.wire) {
                Ok(text) => self.unsent += length(text),
                Err(error) => _ = self.fail(&error),
            }
            self.greeted = true;
            if !scratch.wire.is_empty() {
                outbox.push_vec(&mut scratch.wire);
            }
            outbox.push_from(&mut staged, 0);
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
        self.greeted = true;
        if self.tls.is_some() {
            self.encrypt(&staged[start..], &mut scratch.wire);
            outbox.push_vec(&mut scratch.wire);
            staged.clear();
        } else {
            outbox.push_from(&mut staged, start);
        }
        staged
    }

    /// How many MQTT bytes the engine can be told are sent, after the socket sent `bytes` and has `left`.
    ///
    /// Frames and records add to what the engine knows of, so its bytes are counted out first, and none of
    /// them is outstanding once nothing is left.
    pub(crate) fn sent(&mut self, bytes: usize, left: usize) -> u32 {
        let gone = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.answers_until = self.answers_until.saturating_sub(gone);
        self.answers = self.answers.min(self.answers_until);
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

    /// Says goodbye in every layer that can, and why in WebSocket.
    pub(crate) fn close(&mut self, why: CloseCode, scratch: &mut Scratch) {
        if self.tls.is_none() && self.settings.tls.is_some() {
            // Its hello is being answered.
            return;
        }
        let mut farewell = core::mem::take(&mut scratch.reply);
        if let Some(web_socket) = &mut self.web_socket {
            web_socket.close(why, &mut farewell);
        }
        self.reply(&farewell, &mut scratch.wire);
        farewell.clear();
        scratch.reply = farewell;
        if let Some(tls) = &mut self.tls {
            tls.close(&mut scratch.wire);
        }
    }

    /// Sends what a layer inside TLS has to say itself.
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
            self.fail(&error);
        }
    }
}

pub(super) fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("what a turn sends to one client is bounded")
}
