//! The record layer of an established connection: application data, key updates and alerts.

use std::mem;

use rustls::AlertDescription;
use wire_message::append;

use crate::direction::{ContentType, Direction};
use crate::fatal::{FatalError, protocol_error};
use crate::limits::NON_DATA_RECORDS_MAX;
use crate::protection::Protection;
use crate::record::{complete, complete_record_bytes};
use crate::record_limit::RecordLimit;
use crate::{Progress, TlsError};

/// `KeyUpdate` (RFC 8446 section 4.6.3). The last byte is `request_update`.
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
const KEY_UPDATE_REQUESTED: [u8; 5] = [24, 0, 0, 1, 1];

/// The `client_hello` message type, with which a TLS 1.2 client starts renegotiation.
const CLIENT_HELLO: u8 = 1;

const LEVEL_WARNING: u8 = 1;
const LEVEL_FATAL: u8 = 2;

/// The state of an established connection: keys and sequence numbers for both directions, and any incomplete record.
pub(crate) struct Traffic<D = Direction> {
    receive: D,
    send: D,
    partial: Vec<u8>,
    /// Plaintext bytes per sent record.
    record_plain_max: u16,
    /// Consecutive records without application data.
    non_data_records: u8,
    key_updates: PendingKeyUpdates,
    refused_renegotiation: bool,
    peer_closed: bool,
    closed: bool,
}

/// Outstanding key update requests.
#[derive(Default)]
struct PendingKeyUpdates {
    /// The peer has requested an update of the send key.
    owed: bool,
    /// This side has requested an update of the receive key.
    requested: bool,
}

impl<D: Protection> Traffic<D> {
    pub(crate) fn new(receive: D, send: D) -> Self {
        Self {
            receive,
            send,
            partial: Vec::new(),
            record_plain_max: RecordLimit::NONE.bytes(),
            non_data_records: 0,
            key_updates: PendingKeyUpdates::default(),
            refused_renegotiation: false,
            peer_closed: false,
            closed: false,
        }
    }

    /// Applies the client's limit, before anything is staged.
    pub(crate) const fn limit_records(&mut self, limit: RecordLimit) {
        self.record_plain_max = limit.bytes();
    }

    /// Decrypts the records in `bytes` and appends the plaintext to `plain`. Buffers an incomplete last record.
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
                Err(fatal) => return Err(self.fail(fatal, wire)),
            }
        }
        append(plain, bytes);
        let mut text = 0;
        let progress = self.open(&mut plain[start..], &mut text, wire);
        plain.truncate(start + text);
        progress
    }

    /// Whether an incomplete record is buffered.
    pub(crate) const fn has_partial(&self) -> bool {
        !self.partial.is_empty()
    }

    /// Decrypts the records in `bytes` to the front of it, and adds the plaintext length to `text`. Buffers an
    /// incomplete last record; none may be buffered on entry.
    pub(crate) fn open(
        &mut self,
        bytes: &mut [u8],
        text: &mut usize,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let (mut at, mut key) = (0, None);
        while !self.peer_closed {
            let taken = match complete_record_bytes(&bytes[at..], &self.receive) {
                Ok(Some(size)) => {
                    let (begin, end) = (at - *text, at + size);
                    at = end;
                    self.handle_record(&mut bytes[*text..end], begin, &mut key, wire)
                }
                Ok(None) => {
                    self.partial = bytes[at..].to_vec();
                    return Ok(Progress::Established);
                }
                Err(fatal) => Err(fatal),
            };
            *text += taken.map_err(|fatal| self.fail(fatal, wire))?;
        }
        Ok(Progress::PeerClosed)
    }

    /// Handles the record in `bytes[begin..]`. Returns the length of its application data, which is moved to the front.
    fn handle_record(
        &mut self,
        bytes: &mut [u8],
        begin: usize,
        key: &mut Option<D::Key>,
        wire: &mut Vec<u8>,
    ) -> Result<usize, FatalError> {
        let expanded = key.get_or_insert_with(|| self.receive.expand());
        let (content, size) = self.receive.open(expanded, bytes, begin)?;
        if content == ContentType::ApplicationData as u8 && size > 0 {
            self.non_data_records = 0;
            return Ok(size);
        }
        // For other records, only the first few bytes matter.
        let mut prefix = [0; KEY_UPDATE.len()];
        let prefix_bytes = size.min(prefix.len());
        prefix[..prefix_bytes].copy_from_slice(&bytes[..prefix_bytes]);
        self.non_data_records += 1;
        if self.non_data_records > NON_DATA_RECORDS_MAX {
            return Err(protocol_error(
                AlertDescription::UnexpectedMessage,
                "too many consecutive records without application data",
            ));
        }
        let is_tls13 = self.receive.has_key_updates();
        match (content, size) {
            (23, 0) => {}
            (21, 2) => self.handle_alert(AlertDescription::from(prefix[1]))?,
            (22, 5) if is_tls13 && prefix[..4] == KEY_UPDATE[..4] => {
                *key = None;
                self.handle_key_update(prefix)?;
            }
            (22, 1..) if !is_tls13 && prefix[0] == CLIENT_HELLO && !self.refused_renegotiation => {
                self.refuse_renegotiation(wire);
            }
            _ => {
                return Err(protocol_error(
                    AlertDescription::UnexpectedMessage,
                    "unexpected message after the handshake",
                ));
            }
        }
        Ok(0)
    }

    fn handle_alert(&mut self, alert: AlertDescription) -> Result<(), FatalError> {
        if alert == AlertDescription::CloseNotify {
            self.peer_closed = true;
        } else if alert != AlertDescription::UserCanceled {
            // Only `user_canceled` is ignored, because `close_notify` follows it (RFC 8446 section 6.1).
            return Err(FatalError {
                alert: None,
                error: TlsError::PeerAlert(format!("{alert:?}")),
            });
        }
        Ok(())
    }

    /// Handles `KeyUpdate` (RFC 8446 section 4.6.3). The response waits for the next send, so repeated requests get
    /// only one.
    fn handle_key_update(&mut self, message: [u8; 5]) -> Result<(), FatalError> {
        self.receive.update();
        self.key_updates.requested = false;
        match message {
            KEY_UPDATE => {}
            KEY_UPDATE_REQUESTED => self.key_updates.owed = true,
            _ => {
                return Err(protocol_error(
                    AlertDescription::IllegalParameter,
                    "malformed KeyUpdate message",
                ));
            }
        }
        Ok(())
    }

    /// Declines renegotiation with a warning, after which the client may continue (RFC 5246 section 7.2.2).
    fn refuse_renegotiation(&mut self, wire: &mut Vec<u8>) {
        self.refused_renegotiation = true;
        if !self.closed {
            self.alert(LEVEL_WARNING, AlertDescription::NoRenegotiation, wire);
        }
    }

    /// Encrypts `plain` and appends it to `wire`, in records of up to 16 KiB.
    pub(crate) fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), TlsError> {
        self.prepare(wire)?;
        let base = wire.len();
        self.stage(plain, base, wire);
        self.seal_from(base, wire);
        Ok(())
    }

    /// Encrypts what `write` appends to `wire`, in place if it fits into one record.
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
        if (1..=usize::from(self.record_plain_max)).contains(&(wire.len() - start)) {
            self.seal_from(base, wire);
            return Ok(());
        }
        let plain = wire.split_off(start);
        wire.truncate(base);
        self.send(&plain, wire)
    }

    /// Appends `text` to the unencrypted records in `staged[base..]`, leaving space for their headers and tags.
    pub(crate) fn stage(&self, mut text: &[u8], base: usize, staged: &mut Vec<u8>) {
        let (head, tail) = (
            self.send.head_bytes(),
            self.send.tail_bytes(usize::from(self.record_plain_max)),
        );
        let full = head + usize::from(self.record_plain_max);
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

    /// Encrypts `staged` in place and returns the plaintext length. Records that must precede it are appended to
    /// `wire`.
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
            let end = staged
                .len()
                .min(begin + head + usize::from(self.record_plain_max));
            let size = end - begin - head;
            let tail = self.send.tail_bytes(size);
            staged.resize(staged.len().max(end + tail), 0);
            let expanded = key.get_or_insert_with(|| self.send.expand());
            let record = &mut staged[begin..end + tail];
            self.send
                .seal(expanded, ContentType::ApplicationData, record, size);
            text += size;
            begin = end + tail;
        }
        text
    }

    /// Checks that the connection is open and the send key is usable, updating the key if necessary.
    fn prepare(&mut self, wire: &mut Vec<u8>) -> Result<(), TlsError> {
        if self.closed {
            return Err(TlsError::NotOpen);
        }
        if self.send.has_key_updates() {
            self.update_keys(wire);
        } else if self.send.is_exhausted() {
            self.close(wire);
            return Err(TlsError::KeysExhausted);
        }
        Ok(())
    }

    /// Sends `KeyUpdate` and switches the send key, if a key is exhausted or the peer has requested it.
    fn update_keys(&mut self, wire: &mut Vec<u8>) {
        let should_request = self.receive.is_exhausted() && !self.key_updates.requested;
        if !should_request && !self.key_updates.owed && !self.send.is_exhausted() {
            return;
        }
        let message = if should_request {
            KEY_UPDATE_REQUESTED
        } else {
            KEY_UPDATE
        };
        self.send_control(ContentType::Handshake, &message, wire);
        self.send.update();
        self.key_updates.owed = false;
        self.key_updates.requested |= should_request;
    }

    /// Appends a `close_notify`, once.
    pub(crate) fn close(&mut self, wire: &mut Vec<u8>) {
        if !self.closed {
            self.alert(LEVEL_WARNING, AlertDescription::CloseNotify, wire);
            self.closed = true;
        }
    }

    /// Appends a fatal alert, unless the sending side is already closed.
    pub(crate) fn abort(&mut self, alert: AlertDescription, wire: &mut Vec<u8>) {
        if !self.closed {
            self.alert(LEVEL_FATAL, alert, wire);
            self.closed = true;
        }
    }

    /// Appends the alert of a fatal error, if any, and returns the error for the caller.
    fn fail(&mut self, FatalError { alert, error }: FatalError, wire: &mut Vec<u8>) -> TlsError {
        if let Some(alert) = alert {
            self.abort(alert, wire);
        }
        error
    }

    fn alert(&mut self, level: u8, alert: AlertDescription, wire: &mut Vec<u8>) {
        self.send_control(ContentType::Alert, &[level, alert.into()], wire);
    }

    /// Appends one encrypted record with an alert or a handshake message.
    fn send_control(&mut self, content: ContentType, message: &[u8], wire: &mut Vec<u8>) {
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
