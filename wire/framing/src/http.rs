//! The subset of HTTP that the WebSocket opening handshake needs.

pub(crate) mod answer;
mod extension;
mod headers;
pub(crate) mod request;
pub(crate) mod response;

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha1::{Digest, Sha1};

/// The end of a head, which is the request or status line and the headers.
const END: [u8; 4] = *b"\r\n\r\n";

/// A partially received request or response head.
#[derive(Debug, Default)]
pub(crate) struct PartialHead(Vec<u8>);

/// Why a head cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeadError {
    /// It does not begin as HTTP does.
    Malformed,
    /// It exceeds the size limit.
    TooLarge,
}

impl PartialHead {
    /// Consumes `bytes` up to the end of the head, and returns the head once it is complete.
    pub(crate) fn take<'a>(
        &mut self,
        bytes: &mut &'a [u8],
        bytes_max: usize,
    ) -> Result<Option<Cow<'a, [u8]>>, HeadError> {
        // Reject raw MQTT or TLS immediately, instead of letting the client time out.
        let first = self.0.first().or(bytes.first());
        if first.is_some_and(|first| !first.is_ascii_alphabetic()) {
            return Err(HeadError::Malformed);
        }
        let before = self.0.len();
        let (part, rest) = bytes.split_at(bytes.len().min(bytes_max.saturating_sub(before)));
        if before == 0
            && let Some(end) = end_of_head(part)
            && let Some((head, rest)) = bytes.split_at_checked(end)
        {
            *bytes = rest;
            return Ok(Some(Cow::Borrowed(head)));
        }
        self.0.extend_from_slice(part);
        // The terminator may span two reads.
        let searched = before.saturating_sub(END.len() - 1);
        if let Some(end) = end_of_head(self.0.get(searched..).unwrap_or_default()) {
            let end = searched + end;
            *bytes = bytes.get(end - before..).unwrap_or_default();
            self.0.truncate(end);
            return Ok(Some(Cow::Owned(std::mem::take(&mut self.0))));
        }
        if !rest.is_empty() || self.0.len() >= bytes_max {
            return Err(HeadError::TooLarge);
        }
        *bytes = rest;
        Ok(None)
    }
}

fn end_of_head(bytes: &[u8]) -> Option<usize> {
    let start = bytes.windows(END.len()).position(|window| window == END)?;
    Some(start + END.len())
}

/// Computes `Sec-WebSocket-Accept` for a client's key.
///
/// # Specification
///
/// RFC 6455 section 4.2.2, item 5.4.
pub(crate) fn accept_key(key: &[u8]) -> String {
    let digest = Sha1::new()
        .chain_update(key)
        .chain_update(b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11")
        .finalize();
    STANDARD.encode(digest)
}
