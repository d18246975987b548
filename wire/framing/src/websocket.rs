//! The server's side of a WebSocket connection.

use std::net::IpAddr;

use crate::frames::{Frames, Limits};
use crate::http::request::{self, Accepted};
use crate::http::{HeadError, PartialHead, answer};
use crate::{CloseCode, Compressor, UpgradeError, WebSocketError, WebSocketSettings};

/// The server's side of a WebSocket connection, from the HTTP request to the last close frame.
///
/// ```text
///            request accepted          close frame from the peer
/// Upgrading -----------------> Open ------------------------------> Closed
///     |                         |  \                                 ^
///     |                         |   `--- close() ---> Open, closing -+
///     `-- refused, close() -----+--------- fault --------------------'
/// ```
///
/// # Specification
///
/// RFC 6455; MQTT 5.0 section 6.
#[derive(Debug)]
pub struct WebSocket(State);

#[derive(Debug)]
enum State {
    Upgrading(PartialHead),
    Open(Frames),
    Closed,
}

/// Events from one call of [`WebSocket::receive`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// The handshake completed.
    pub upgrade: Option<Upgrade>,
    /// The client closed it, or answered our close: send the reply, then close the transport.
    pub close: Option<PeerClose>,
    /// Trailing input bytes that were not consumed because the decompression budget ran out. Pass
    /// them first in the next call. Always 0 without compression.
    pub left: usize,
}

/// Information from the upgrade request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// The client's address, if a trusted proxy reported it.
    pub address: Option<IpAddr>,
    /// The client's port, if a trusted proxy reported it.
    pub port: Option<u16>,
    /// Whether the request has an origin that is neither local nor in
    /// [`Origins::allowed`](crate::Origins::allowed).
    pub is_foreign: bool,
}

/// The peer's close frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerClose {
    /// Its reason, if it gave one.
    pub code: Option<CloseCode>,
}

impl Default for WebSocket {
    fn default() -> Self {
        Self(State::Upgrading(PartialHead::default()))
    }
}

impl WebSocket {
    /// A connection on which nothing was received yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Consumes bytes from the transport, which need not end at a frame boundary.
    ///
    /// Appends payload to `plain`, and the handshake response, pongs and close frames to `reply`.
    /// Apart from the handshake and decompression, output is never larger than input. One call
    /// decompresses about 256 KiB and reports the input that is [`left`](Received::left).
    ///
    /// # Errors
    ///
    /// On a protocol violation, send `reply` and close the transport; `plain` has the payload
    /// received before it. Input after an error or [`Received::close`] is ignored.
    pub fn receive(
        &mut self,
        mut bytes: &[u8],
        settings: &WebSocketSettings,
        plain: &mut Vec<u8>,
        reply: &mut Vec<u8>,
    ) -> Result<Received, WebSocketError> {
        let mut received = Received::default();
        if let State::Upgrading(head) = &mut self.0 {
            match upgrade(head, &mut bytes, settings, reply) {
                Ok(None) => return Ok(received),
                Ok(Some(accepted)) => {
                    received.upgrade = Some(accepted.upgrade);
                    self.0 = State::Open(Frames::new(accepted.window_bits));
                }
                Err(error) => {
                    self.0 = State::Closed;
                    return Err(error.into());
                }
            }
        }
        if let State::Open(frames) = &mut self.0 {
            let limits = Limits {
                frame: settings.frame_bytes_max,
                message: settings.message_bytes_max,
                decompressed: settings.unpacked_bytes_max,
                text_allowed: settings.text_allowed,
            };
            let result = frames.receive(&mut bytes, limits, None, plain, reply);
            if result != Ok(None) {
                self.0 = State::Closed;
            }
            received.close = result?;
            if received.close.is_none() {
                received.left = bytes.len();
            }
        }
        Ok(received)
    }

    /// Appends `plain` to `out` as one binary message; nothing before the upgrade, nor after a
    /// close frame.
    ///
    /// To save the copy, send a [`MessageHead`](crate::MessageHead) and then the bytes, while
    /// [`Self::is_open`].
    pub fn send(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        if let State::Open(frames) = &mut self.0 {
            frames.send(plain, None, out);
        }
    }

    /// The same as [`Self::send`], compressed if the client agreed and if it saves anything.
    ///
    /// Clients may ask for small windows; then this makes several messages of a long one.
    pub fn send_compressed(
        &mut self,
        plain: &[u8],
        compressor: &mut Compressor,
        out: &mut Vec<u8>,
    ) {
        if let State::Open(frames) = &mut self.0 {
            frames.send_compressed(plain, compressor, out);
        }
    }

    /// Whether messages can be sent: after the upgrade and before any close frame.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(&self.0, State::Open(frames) if frames.is_open())
    }

    /// Appends a close frame to `out`, unless the connection is already closing. Before the upgrade
    /// it appends an HTTP response instead: 503 if `code` means shutdown or overload, otherwise
    /// 408.
    ///
    /// Then close the transport or, to be sure that the client has read everything, keep receiving
    /// briefly until [`Received::close`]. Further payload is discarded.
    pub fn close(&mut self, code: CloseCode, out: &mut Vec<u8>) {
        match &mut self.0 {
            State::Upgrading(_) => {
                match code {
                    CloseCode::GOING_AWAY
                    | CloseCode::SERVICE_RESTART
                    | CloseCode::TRY_AGAIN_LATER => {
                        answer::refuse(503, "the server is not available", false, out);
                    }
                    _ => answer::refuse(408, "no upgrade request in time", false, out),
                }
                self.0 = State::Closed;
            }
            State::Open(frames) => frames.close(Some(code), None, out),
            State::Closed => {}
        }
    }
}

/// Buffers the upgrade request, and responds once it is complete.
fn upgrade(
    partial: &mut PartialHead,
    bytes: &mut &[u8],
    settings: &WebSocketSettings,
    reply: &mut Vec<u8>,
) -> Result<Option<Accepted>, UpgradeError> {
    let (error, is_head) = match partial.take(bytes, settings.request_bytes_max) {
        Ok(None) => return Ok(None),
        Ok(Some(head)) => match request::answer(&head, settings, reply) {
            Ok(accepted) => return Ok(Some(accepted)),
            Err(error) => (error, head.starts_with(b"HEAD ")),
        },
        Err(HeadError::Malformed) => (UpgradeError::Malformed, false),
        Err(HeadError::TooLarge) => (UpgradeError::TooLarge, false),
    };
    answer::refuse(error.status(), &error.to_string(), is_head, reply);
    Err(error)
}
