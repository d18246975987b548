//! An in-memory socket for OpenSSL.

use std::io::{self, ErrorKind, Read, Write};

use crate::handshake::complete_record_bytes;
use crate::limits::CBC_RECORD_BODY_MAX;

/// Gives OpenSSL whole records, one at a time. An incomplete record stays here, and so does the
/// data after a handshake.
#[derive(Debug, Default)]
pub(crate) struct Pipe {
    pub(crate) incoming: Vec<u8>,
    /// Length of the prefix of `incoming` that OpenSSL has read.
    consumed: usize,
    /// Unread bytes of the current record.
    record_left: usize,
    outgoing: Vec<u8>,
}

impl Pipe {
    pub(crate) fn new(incoming: Vec<u8>) -> Self {
        Self {
            incoming,
            ..Self::default()
        }
    }

    /// Whether the input holds a complete record or is invalid.
    pub(crate) fn has_record(&self) -> bool {
        self.next_record_bytes().is_some()
    }

    /// Appends OpenSSL's output to `wire`, and frees the input that it has read.
    pub(crate) fn drain(&mut self, wire: &mut Vec<u8>) {
        wire.extend(std::mem::take(&mut self.outgoing));
        if self.consumed > 0 {
            self.incoming = self.incoming.split_off(std::mem::take(&mut self.consumed));
        }
    }

    fn next_record_bytes(&self) -> Option<usize> {
        let ahead = &self.incoming[self.consumed..];
        // OpenSSL rejects a record that is too long by its header.
        complete_record_bytes(ahead, CBC_RECORD_BODY_MAX).unwrap_or(Some(ahead.len()))
    }
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.record_left == 0 {
            self.record_left = self.next_record_bytes().ok_or(ErrorKind::WouldBlock)?;
        }
        let size = (&self.incoming[self.consumed..][..self.record_left]).read(buffer)?;
        self.consumed += size;
        self.record_left -= size;
        Ok(size)
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.outgoing.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
