//! Both sides' frames after the upgrade: what comes in, what must be answered, what goes out.

use std::borrow::Cow;

use crate::compression::{Compressor, Unpacker};
use crate::frame::{self, COMPRESSED, FINAL, Head, Opcode};
use crate::limits::{CONTROL_BYTES_MAX, PACKED_BYTES_AT_ONCE, UNPACKED_BYTES_PER_CALL};
use crate::mask::{self, Masks};
use crate::{CloseCode, FrameError, PeerClose};

/// A connection's frames.
///
/// Whether this is the client's side or the server's is told by each caller: a client has masks.
#[derive(Debug)]
pub(crate) struct Frames {
    /// The beginning of a head or control frame; empty while there is none.
    partial: Vec<u8>,
    /// Payload bytes of the data frame under way that are still to come.
    remaining: u64,
    /// Payload bytes that the frames of the message under way announced.
    message: u64,
    /// The mask of the next payload byte.
    mask: [u8; 4],
    /// Whether the last data frame was not the last of its message.
    is_fragmented: bool,
    /// Whether a close frame was sent.
    is_closing: bool,
    /// The window of compressed messages as a power of two, if there may be any.
    window_bits: Option<u8>,
    /// The compressed message under way.
    unpacker: Option<Box<Unpacker>>,
}

/// What a side takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Payload bytes of a frame.
    pub(crate) frame: u64,
    /// Payload bytes of a message.
    pub(crate) message: u64,
    /// Bytes that a compressed message unpacks to.
    pub(crate) unpacked: u64,
    /// Whether text messages count as binary ones.
    pub(crate) text_allowed: bool,
}

impl Limits {
    pub(crate) const NONE: Self = Self {
        frame: u64::MAX,
        message: u64::MAX,
        unpacked: u64::MAX,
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
            unpacker: None,
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.is_closing
    }

    /// Takes bytes: payload goes to `plain`, answers to `reply`. What is left of `bytes` is for the
    /// next call: this one has unpacked enough. After an error, or once the peer has closed, nothing
    /// more may be received.
    pub(crate) fn receive(
        &mut self,
        bytes: &mut &[u8],
        limits: Limits,
        mut masks: Option<&mut Masks>,
        plain: &mut Vec<u8>,
        reply: &mut Vec<u8>,
    ) -> Result<Option<PeerClose>, FrameError> {
        let enough = plain.len().saturating_add(UNPACKED_BYTES_PER_CALL);
        loop {
            let result = self.pass_on(bytes, plain, enough).and_then(|()| {
                if self.remaining > 0 {
                    return Ok(None);
                }
                let judged = self.judged(bytes);
                let begin = |judged: Cow<'_, [u8]>| {
                    self.begin(&judged, limits, masks.as_deref_mut(), reply)
                };
                judged.map(begin).transpose()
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

    /// Passes on what `bytes` begin with of the payload under way; if that is compressed, until
    /// `plain` has `enough`.
    #[inline]
    fn pass_on(
        &mut self,
        bytes: &mut &[u8],
        plain: &mut Vec<u8>,
        enough: usize,
    ) -> Result<(), FrameError> {
        if self.unpacker.is_some() && !self.is_closing {
            return self.unpack(bytes, plain, enough);
        }
        let size = usize::try_from(self.remaining).unwrap_or(usize::MAX);
        let (payload, rest) = bytes.split_at(size.min(bytes.len()));
        *bytes = rest;
        self.remaining -= payload.len() as u64;
        // Whoever was told to go has nothing more to say.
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

    /// Passes on what `bytes` begin with of the compressed message under way, which may end there.
    fn unpack(
        &mut self,
        bytes: &mut &[u8],
        plain: &mut Vec<u8>,
        enough: usize,
    ) -> Result<(), FrameError> {
        let Some(unpacker) = &mut self.unpacker else {
            return Ok(());
        };
        let mut buffer = [0; PACKED_BYTES_AT_ONCE];
        while self.remaining > 0 && !bytes.is_empty() && plain.len() < enough {
            let size = usize::try_from(self.remaining).unwrap_or(usize::MAX);
            let (part, rest) = bytes.split_at(size.min(bytes.len()).min(buffer.len()));
            *bytes = rest;
            self.remaining -= part.len() as u64;
            let packed = buffer.get_mut(..part.len()).unwrap_or_default();
            packed.copy_from_slice(part);
            self.mask = mask::apply(packed, self.mask);
            unpacker.unpack(packed, plain)?;
        }
        if self.remaining == 0 && !self.is_fragmented {
            unpacker.finish(plain)?;
            self.unpacker = None;
        }
        Ok(())
    }

    /// Takes a head off `bytes`, with the payload of a control frame. Keeps what is too short.
    #[inline]
    fn judged<'a>(&mut self, bytes: &mut &'a [u8]) -> Option<Cow<'a, [u8]>> {
        if self.partial.is_empty()
            && let Some((judged, rest)) = bytes.split_at_checked(frame::judged_size(bytes))
        {
            *bytes = rest;
            return Some(Cow::Borrowed(judged));
        }
        while !bytes.is_empty() {
            let missing = frame::judged_size(&self.partial) - self.partial.len();
            let (part, rest) = bytes.split_at(missing.min(bytes.len()));
            self.partial.extend_from_slice(part);
            *bytes = rest;
            if frame::judged_size(&self.partial) == self.partial.len() {
                return Some(Cow::Owned(std::mem::take(&mut self.partial)));
            }
        }
        None
    }

    /// Begins a data frame, or deals with a control frame. Returns the peer's close.
    fn begin(
        &mut self,
        judged: &[u8],
        limits: Limits,
        masks: Option<&mut Masks>,
        reply: &mut Vec<u8>,
    ) -> Result<Option<PeerClose>, FrameError> {
        let (head, control) = Head::decode(judged)?;
        // Only the first frame of a message says that it is compressed.
        let begins = matches!(head.opcode, Opcode::Binary | Opcode::Text);
        if head.is_compressed && !(begins && self.window_bits.is_some()) {
            return Err(FrameError::ReservedBits);
        }
        // A client, which has masks for what it sends, gets none.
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
            // Nobody asked, but it may be a sign of life.
            Opcode::Pong | Opcode::Continuation | Opcode::Text | Opcode::Binary => {}
        }
        Ok(None)
    }

    #[inline]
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
            self.unpacker = Some(Box::new(Unpacker::new(limits.unpacked)));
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

    /// The same with compressed messages, each no longer than the window.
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
            match compressor.pack(part) {
                Some(packed) if !self.is_closing => {
                    frame::write(FINAL | COMPRESSED, Opcode::Binary, packed, None, out);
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
