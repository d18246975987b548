//! An established connection: records both ways, new keys, the end.

use std::mem;

use rustls::AlertDescription;
use wire_message::append;

use crate::direction::{Content, Direction};
use crate::limits::{RECORD_PLAIN_MAX, TEXTLESS_RECORDS_MAX};
use crate::protection::Protection;
use crate::record::{complete, whole_record};
use crate::refusal::{Refusal, refuse};
use crate::{Progress, TlsError};

/// `KeyUpdate`, RFC 8446 section 4.6.3; the last byte asks the other side to do the same.
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
const KEY_UPDATE_REQUESTED: [u8; 5] = [24, 0, 0, 1, 1];

/// `client_hello`, with which a client of TLS 1.2 asks for another handshake.
const CLIENT_HELLO: u8 = 1;

const LEVEL_WARNING: u8 = 1;
const LEVEL_FATAL: u8 = 2;

/// All that an established connection keeps: two keys, two counters and, while a record has not
/// arrived whole, its beginning.
pub(crate) struct Traffic<D = Direction> {
    receive: D,
    send: D,
    partial: Vec<u8>,
    /// Records in a row that brought no text.
    textless: u8,
    renewal: Renewal,
    refused_handshake: bool,
    peer_closed: bool,
    closed: bool,
}

/// What the sides of a connection have asked of each other and not got yet.
#[derive(Default)]
struct Renewal {
    /// The peer wants new keys of ours.
    owed: bool,
    /// We want new keys of the peer's.
    asked: bool,
}

impl<D: Protection> Traffic<D> {
    pub(crate) fn new(receive: D, send: D) -> Self {
        Self {
            receive,
            send,
            partial: Vec::new(),
            textless: 0,
            renewal: Renewal::default(),
            refused_handshake: false,
            peer_closed: false,
            closed: false,
        }
    }

    /// Opens the records in `bytes`, appends their text to `plain`, and keeps a partial one.
    pub(crate) fn receive(
        &mut self,
        mut bytes: &[u8],
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let start = plain.len();
        if self.has_partial() {
            match complete(&mut self.partial, &mut bytes, &self.receive) {
                Ok(true) => append(plain, &mem::take(&mut self.partial)),
                Ok(false) => return Ok(Progress::Established),
                Err(refusal) => return Err(self.end(refusal, wire)),
            }
        }
        append(plain, bytes);
        let mut text = 0;
        let progress = self.open(&mut plain[start..], &mut text, wire);
        plain.truncate(start + text);
        progress
    }

    /// Whether a record has begun whose end has not come.
    pub(crate) const fn has_partial(&self) -> bool {
        !self.partial.is_empty()
    }

    /// Opens the records in `bytes` where they stand, moves their text to the front and adds its length to `text`. Keeps a
    /// partial one; there was none before.
    pub(crate) fn open(
        &mut self,
        bytes: &mut [u8],
        text: &mut usize,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let (mut at, mut key) = (0, None);
        while !self.peer_closed {
            let taken = match whole_record(&bytes[at..], &self.receive) {
                Ok(Some(size)) => {
                    let (begin, end) = (at - *text, at + size);
                    at = end;
                    self.take_record(&mut bytes[*text..end], begin, &mut key, wire)
                }
                Ok(None) => {
                    self.partial = bytes[at..].to_vec();
                    return Ok(Progress::Established);
                }
                Err(refusal) => Err(refusal),
            };
            *text += taken.map_err(|refusal| self.end(refusal, wire))?;
        }
        Ok(Progress::PeerClosed)
    }

    /// Takes the record that `bytes` have from `begin` on; returns the length of its text, which is at their front then.
    fn take_record(
        &mut self,
        bytes: &mut [u8],
        begin: usize,
        key: &mut Option<D::Key>,
        wire: &mut Vec<u8>,
    ) -> Result<usize, Refusal> {
        let ready = key.get_or_insert_with(|| self.receive.expand());
        let (content, size) = self.receive.open(ready, bytes, begin)?;
        if content == Content::ApplicationData as u8 && size > 0 {
            self.textless = 0;
            return Ok(size);
        }
        // What follows is short, and no text.
        let mut beginning = [0; KEY_UPDATE.len()];
        let kept = size.min(beginning.len());
        beginning[..kept].copy_from_slice(&bytes[..kept]);
        self.textless += 1;
        if self.textless > TEXTLESS_RECORDS_MAX {
            return Err(refuse(
                AlertDescription::UnexpectedMessage,
                "too many consecutive records without application data",
            ));
        }
        let renews = self.receive.has_updates();
        match (content, size) {
            (23, 0) => {}
            (21, 2) => self.take_alert(AlertDescription::from(beginning[1]))?,
            (22, 5) if renews && beginning[..4] == KEY_UPDATE[..4] => {
                *key = None;
                self.take_key_update(beginning)?;
            }
            (22, 1..) if !renews && beginning[0] == CLIENT_HELLO && !self.refused_handshake => {
                self.refuse_handshake(wire);
            }
            _ => {
                return Err(refuse(
                    AlertDescription::UnexpectedMessage,
                    "unexpected message after the handshake",
                ));
            }
        }
        Ok(0)
    }

    fn take_alert(&mut self, alert: AlertDescription) -> Result<(), Refusal> {
        if alert == AlertDescription::CloseNotify {
            self.peer_closed = true;
        } else if alert != AlertDescription::UserCanceled {
            // After that one a close_notify follows, RFC 8446 section 6.1.
            return Err(Refusal {
                alert: None,
                error: TlsError::PeerAlert(format!("{alert:?}")),
            });
        }
        Ok(())
    }

    /// RFC 8446 section 4.6.3. Ours come with the next text, so whoever asks often gets one answer.
    fn take_key_update(&mut self, message: [u8; 5]) -> Result<(), Refusal> {
        self.receive.update();
        self.renewal.asked = false;
        match message {
            KEY_UPDATE => {}
            KEY_UPDATE_REQUESTED => self.renewal.owed = true,
            _ => {
                return Err(refuse(
                    AlertDescription::IllegalParameter,
                    "malformed KeyUpdate message",
                ));
            }
        }
        Ok(())
    }

    /// RFC 5246 section 7.2.2: there is one handshake, and a client that wants another one may go on without.
    fn refuse_handshake(&mut self, wire: &mut Vec<u8>) {
        self.refused_handshake = true;
        if !self.closed {
            self.alert(LEVEL_WARNING, AlertDescription::NoRenegotiation, wire);
        }
    }

    /// Appends `plain` in records of 16 KiB.
    pub(crate) fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), TlsError> {
        self.prepare(wire)?;
        let base = wire.len();
        self.stage(plain, base, wire);
        self.seal_from(base, wire);
        Ok(())
    }

    /// Seals what `write` appends to `wire`, where it stands if it fits into a record.
    pub(crate) fn send_with(
        &mut self,
        wire: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), TlsError> {
        self.prepare(wire)?;
        let base = wire.len();
        let start = base + self.send.head_bytes();
        wire.resize(start, 0);
        write(wire);
        if (1..=RECORD_PLAIN_MAX).contains(&(wire.len() - start)) {
            self.seal_from(base, wire);
            return Ok(());
        }
        let plain = wire.split_off(start);
        wire.truncate(base);
        self.send(&plain, wire)
    }

    /// Appends `text` to what stands in `staged` from `base` on, as records of 16 KiB that are to be sealed there.
    pub(crate) fn stage(&self, mut text: &[u8], base: usize, staged: &mut Vec<u8>) {
        let (head, tail) = (
            self.send.head_bytes(),
            self.send.tail_bytes(RECORD_PLAIN_MAX),
        );
        let full = head + RECORD_PLAIN_MAX;
        while !text.is_empty() {
            let mut taken = (staged.len() - base) % (full + tail);
            if taken == full {
                staged.resize(staged.len() + tail, 0);
                taken = 0;
            }
            if taken == 0 {
                staged.resize(staged.len() + head, 0);
                taken = head;
            }
            let (piece, rest) = text.split_at(text.len().min(full - taken));
            append(staged, piece);
            text = rest;
        }
    }

    /// Seals all that was staged; returns the length of its text. What must be sent before is appended to `wire`.
    pub(crate) fn seal(
        &mut self,
        staged: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<usize, TlsError> {
        self.prepare(wire)?;
        Ok(self.seal_from(0, staged))
    }

    fn seal_from(&mut self, base: usize, staged: &mut Vec<u8>) -> usize {
        let head = self.send.head_bytes();
        let (mut begin, mut text, mut key) = (base, 0, None);
        while begin < staged.len() {
            let end = staged.len().min(begin + head + RECORD_PLAIN_MAX);
            let size = end - begin - head;
            let tail = self.send.tail_bytes(size);
            staged.resize(staged.len().max(end + tail), 0);
            let ready = key.get_or_insert_with(|| self.send.expand());
            let record = &mut staged[begin..end + tail];
            self.send
                .seal(ready, Content::ApplicationData, record, size);
            text += size;
            begin = end + tail;
        }
        text
    }

    /// Sees to it that text can be sent with keys that are good for it.
    fn prepare(&mut self, wire: &mut Vec<u8>) -> Result<(), TlsError> {
        if self.closed {
            return Err(TlsError::NotOpen);
        }
        if self.send.has_updates() {
            self.renew_keys(wire);
        } else if self.send.is_worn() {
            self.close(wire);
            return Err(TlsError::KeysWornOut);
        }
        Ok(())
    }

    /// Takes new keys if it is time, and tells the peer that the next record has them.
    fn renew_keys(&mut self, wire: &mut Vec<u8>) {
        let ask = self.receive.is_worn() && !self.renewal.asked;
        if !ask && !self.renewal.owed && !self.send.is_worn() {
            return;
        }
        let message = if ask {
            KEY_UPDATE_REQUESTED
        } else {
            KEY_UPDATE
        };
        self.say(Content::Handshake, &message, wire);
        self.send.update();
        self.renewal.owed = false;
        self.renewal.asked |= ask;
    }

    /// Appends a `close_notify`, once.
    pub(crate) fn close(&mut self, wire: &mut Vec<u8>) {
        if !self.closed {
            self.alert(LEVEL_WARNING, AlertDescription::CloseNotify, wire);
            self.closed = true;
        }
    }

    /// Tells the peer why this is the end, unless it was told that nothing more comes.
    pub(crate) fn refuse(&mut self, alert: AlertDescription, wire: &mut Vec<u8>) {
        if !self.closed {
            self.alert(LEVEL_FATAL, alert, wire);
            self.closed = true;
        }
    }

    /// Tells the peer what it did wrong, and gives back what the caller is told.
    fn end(&mut self, Refusal { alert, error }: Refusal, wire: &mut Vec<u8>) -> TlsError {
        if let Some(alert) = alert {
            self.refuse(alert, wire);
        }
        error
    }

    fn alert(&mut self, level: u8, alert: AlertDescription, wire: &mut Vec<u8>) {
        self.say(Content::Alert, &[level, alert.into()], wire);
    }

    /// Appends a record with a short message.
    fn say(&mut self, content: Content, message: &[u8], wire: &mut Vec<u8>) {
        let begin = wire.len();
        wire.resize(begin + self.send.head_bytes(), 0);
        wire.extend_from_slice(message);
        wire.resize(wire.len() + self.send.tail_bytes(message.len()), 0);
        let key = self.send.expand();
        self.send
            .seal(&key, content, &mut wire[begin..], message.len());
    }
}

#[cfg(test)]
mod tests;
