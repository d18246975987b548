//! Frame processing after the handshake, for clients and servers.

use std::borrow::Cow;

use crate::compression::{Compressor, Decompressor};
use crate::frame::{self, COMPRESSED, FINAL, Head, Opcode};
use crate::limits::{COMPRESSED_CHUNK_BYTES, CONTROL_BYTES_MAX, DECOMPRESSED_BYTES_PER_CALL};
use crate::mask::{self, Masks};
use crate::{CloseCode, FrameError, PeerClose};

/// The framing state of a connection.
///
/// Clients pass a mask generator to each method; servers pass `None`.
#[derive(Debug)]
pub(crate) struct Frames {
    /// A partially received header or control frame.
    partial: Vec<u8>,
    /// Payload bytes left in the current data frame.
    remaining: u64,
    /// Total payload length of the current message's frames so far.
    message: u64,
    /// The mask of the next payload byte.
    mask: [u8; 4],
    /// Whether the last data frame was not the last of its message.
    is_fragmented: bool,
    /// Whether a close frame was sent.
    is_closing: bool,
    /// Base-2 logarithm of the compression window, if compression was negotiated.
    window_bits: Option<u8>,
    /// Present while a compressed message is being received.
    decompressor: Option<Box<Decompressor>>,
}

/// Limits on received data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Payload bytes of a frame.
    pub(crate) frame: u64,
    /// Payload bytes of a message.
    pub(crate) message: u64,
    /// Bytes of a message after decompression.
    pub(crate) decompressed: u64,
    /// Whether text messages count as binary ones.
    pub(crate) text_allowed: bool,
}

impl Limits {
    pub(crate) const NONE: Self = Self {
        frame: u64::MAX,
        message: u64::MAX,
        decompressed: u64::MAX,
        text_allowed: false,
    };
}

impl Frames {
    pub(crate) fn new(window_bits: Option<u8>) -> Self {
        Self {
            partial: Vec::new(),
            remaining: 0,
            message: 0,
            mask: [0; 4],
            is_fragmented: false,
            is_closing: false,
            window_bits,
            decompressor: None,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.is_closing
    }

    /// Appends received payload to `plain` and responses to `reply`. Input remains in `bytes` if
    /// the decompression budget of this call is used up. Must not be called again after an error or
    /// the peer's close frame.
    pub(crate) fn receive(
        &mut self,
        bytes: &mut &[u8],
        limits: Limits,
        mut masks: Option<&mut Masks>,
        plain: &mut Vec<u8>,
        reply: &mut Vec<u8>,
    ) -> Result<Option<PeerClose>, FrameError> {
        let output_limit = plain.len().saturating_add(DECOMPRESSED_BYTES_PER_CALL);
        loop {
            let result = self
                .read_payload(bytes, plain, output_limit)
                .and_then(|()| {
                    if self.remaining > 0 {
                        return Ok(None);
                    }
                    let prefix = self.take_prefix(bytes);
                    let begin = |prefix: Cow<'_, [u8]>| {
                        self.begin(&prefix, limits, masks.as_deref_mut(), reply)
                    };
                    prefix.map(begin).transpose()
                });
            match result {
                Ok(None) => return Ok(None),
                Ok(Some(None)) => {}
                Ok(Some(Some(close))) => {
                    self.close(close.code, masks, reply);
                    return Ok(Some(close));
                }
                Err(error) => {
                    self.close(Some(error.close_code()), masks, reply);
                    return Err(error);
                }
            }
        }
    }

    /// Moves payload of the current frame from `bytes` to `plain`. Decompression stops once `plain`
    /// has `output_limit` bytes.
    fn read_payload(
        &mut self,
        bytes: &mut &[u8],
        plain: &mut Vec<u8>,
        output_limit: usize,
    ) -> Result<(), FrameError> {
        if self.decompressor.is_some() && !self.is_closing {
            return self.decompress(bytes, plain, output_limit);
        }
        let size = usize::try_from(self.remaining).unwrap_or(usize::MAX);
        let (payload, rest) = bytes.split_at(size.min(bytes.len()));
        *bytes = rest;
        self.remaining -= payload.len() as u64;
        // Data that arrives after we sent a close frame is discarded.
        if self.is_closing {
            return Ok(());
        }
        if self.mask == [0; 4] {
            plain.extend_from_slice(payload);
        } else {
            self.mask = mask::append(payload, self.mask, plain);
        }
        Ok(())
    }

    /// Decompresses payload of the current frame, and finishes the message after its last frame.
    fn decompress(
        &mut self,
        bytes: &mut &[u8],
        plain: &mut Vec<u8>,
        output_limit: usize,
    ) -> Result<(), FrameError> {
        let Some(decompressor) = &mut self.decompressor else {
            return Ok(());
        };
        let mut buffer = [0; COMPRESSED_CHUNK_BYTES];
        while self.remaining > 0 && !bytes.is_empty() && plain.len() < output_limit {
            let size = usize::try_from(self.remaining).unwrap_or(usize::MAX);
            let (part, rest) = bytes.split_at(size.min(bytes.len()).min(buffer.len()));
            *bytes = rest;
            self.remaining -= part.len() as u64;
            let compressed = buffer.get_mut(..part.len()).unwrap_or_default();
            compressed.copy_from_slice(part);
            self.mask = mask::apply(compressed, self.mask);
            decompressor.decompress(compressed, plain)?;
        }
        if self.remaining == 0 && !self.is_fragmented {
            decompressor.finish(plain)?;
            self.decompressor = None;
        }
        Ok(())
    }

    /// Takes a header, with the payload of a control frame, from `bytes`. Buffers partial input.
    fn take_prefix<'a>(&mut self, bytes: &mut &'a [u8]) -> Option<Cow<'a, [u8]>> {
        if self.partial.is_empty()
            && let Some((prefix, rest)) = bytes.split_at_checked(frame::prefix_size(bytes))
        {
            *bytes = rest;
            return Some(Cow::Borrowed(prefix));
        }
        while !bytes.is_empty() {
            let missing = frame::prefix_size(&self.partial) - self.partial.len();
            let (part, rest) = bytes.split_at(missing.min(bytes.len()));
            self.partial.extend_from_slice(part);
            *bytes = rest;
            if frame::prefix_size(&self.partial) == self.partial.len() {
                return Some(Cow::Owned(std::mem::take(&mut self.partial)));
            }
        }
        None
    }

    /// Begins a data frame, or deals with a control frame. Returns the peer's close.
    fn begin(
        &mut self,
        prefix: &[u8],
        limits: Limits,
        masks: Option<&mut Masks>,
        reply: &mut Vec<u8>,
    ) -> Result<Option<PeerClose>, FrameError> {
        let (head, control) = Head::decode(prefix)?;
        // Only the first frame of a message says that it is compressed.
        let begins = matches!(head.opcode, Opcode::Binary | Opcode::Text);
        if head.is_compressed && !(begins && self.window_bits.is_some()) {
            return Err(FrameError::ReservedBits);
        }
        // Only frames from client to server are masked.
        if head.mask.is_some() == masks.is_some() {
            return Err(FrameError::Masking);
        }
        let mask = head.mask.unwrap_or_default();
        if !head.opcode.is_control() {
            self.mask = mask;
            return self.begin_data(&head, limits).map(|()| None);
        }
        let mut buffer = [0; CONTROL_BYTES_MAX];
        let payload = buffer.get_mut(..control.len()).unwrap_or_default();
        payload.copy_from_slice(control);
        mask::apply(payload, mask);
        match head.opcode {
            Opcode::Close => return decode_close(payload).map(Some),
            Opcode::Ping => {
                let mask = masks.map(Masks::next);
                frame::write(FINAL, Opcode::Pong, payload, mask, reply);
            }
            // An unsolicited pong is a valid heartbeat.
            Opcode::Pong | Opcode::Continuation | Opcode::Text | Opcode::Binary => {}
        }
        Ok(None)
    }

    fn begin_data(&mut self, head: &Head, limits: Limits) -> Result<(), FrameError> {
        if head.opcode == Opcode::Text && !limits.text_allowed {
            return Err(FrameError::Text);
        }
        if self.is_fragmented != (head.opcode == Opcode::Continuation) {
            return Err(FrameError::Fragment);
        }
        let before = if self.is_fragmented { self.message } else { 0 };
        self.message = before.saturating_add(head.payload);
        if head.payload > limits.frame || self.message > limits.message {
            return Err(FrameError::TooLarge);
        }
        self.remaining = head.payload;
        self.is_fragmented = !head.is_final;
        if head.is_compressed && !self.is_closing {
            self.decompressor = Some(Box::new(Decompressor::new(limits.decompressed)));
        }
        Ok(())
    }

    /// Appends `plain` to `out` as one message, unless a close frame was sent.
    pub(crate) fn send(&mut self, plain: &[u8], masks: Option<&mut Masks>, out: &mut Vec<u8>) {
        if !self.is_closing {
            let mask = masks.map(Masks::next);
            frame::write(FINAL, Opcode::Binary, plain, mask, out);
        }
    }

    /// Like `send`, but compresses, and splits `plain` into messages that fit the window.
    pub(crate) fn send_compressed(
        &mut self,
        plain: &[u8],
        compressor: &mut Compressor,
        out: &mut Vec<u8>,
    ) {
        let Some(window_bits) = self.window_bits else {
            return self.send(plain, None, out);
        };
        for part in plain.chunks(1 << window_bits) {
            match compressor.compress(part) {
                Some(compressed) if !self.is_closing => {
                    frame::write(FINAL | COMPRESSED, Opcode::Binary, compressed, None, out);
                }
                _ => self.send(part, None, out),
            }
        }
    }

    /// Appends a close frame to `out`, unless one was sent.
    pub(crate) fn close(
        &mut self,
        code: Option<CloseCode>,
        masks: Option<&mut Masks>,
        out: &mut Vec<u8>,
    ) {
        if !std::mem::replace(&mut self.is_closing, true) {
            let code = code.map(|code| code.number().to_be_bytes());
            let payload = code.as_ref().map_or(&[][..], |code| code);
            frame::write(FINAL, Opcode::Close, payload, masks.map(Masks::next), out);
        }
    }
}

/// Reads a close frame's payload: nothing, or a code and then a reason in UTF-8.
fn decode_close(payload: &[u8]) -> Result<PeerClose, FrameError> {
    if payload.is_empty() {
        return Ok(PeerClose::default());
    }
    let (code, reason) = payload.split_first_chunk().ok_or(FrameError::CloseCode)?;
    let code = CloseCode::new(u16::from_be_bytes(*code)).ok_or(FrameError::CloseCode)?;
    std::str::from_utf8(reason).map_err(|_| FrameError::CloseReason)?;
    Ok(PeerClose { code: Some(code) })
}
