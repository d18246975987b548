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
/// Upgrading -----------------> Open ------------------------------> Over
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
    Over,
}

/// What happened besides the bytes that [`WebSocket::receive`] passed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Received {
    /// The connection became a WebSocket, which happens once.
    pub upgrade: Option<Upgrade>,
    /// The client closed it, or answered our close: send the reply, then close the transport.
    pub close: Option<PeerClose>,
    /// How many bytes at the end of those received were not taken, because what stands before them
    /// has unpacked to so much: give them again, before any others. 0 without compression.
    pub left: usize,
}

/// What the upgrade request told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// The client's address, if a trusted proxy told it.
    pub address: Option<IpAddr>,
    /// The client's port, if a trusted proxy told it.
    pub port: Option<u16>,
    /// Whether the client is a web page that came from elsewhere than its browser's machine, and is not among
    /// [`Origins::allowed`](crate::Origins::allowed).
    pub is_foreign: bool,
}

/// The end of a connection as the peer saw it.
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

    /// Takes bytes from the transport, cut anywhere.
    ///
    /// Appends to `plain` what is MQTT, and to `reply` what must be sent: the answer to the upgrade
    /// request, pongs, a close frame. Together they grow by no more than `bytes` has, but for that
    /// answer and for what was compressed. Of that a call unpacks about 256 KiB, and tells what is
    /// [`left`](Received::left).
    ///
    /// # Errors
    ///
    /// The connection is over, but for the `reply`; `plain` has what came before the fault. What is
    /// received after an error, or after [`Received::close`], is ignored.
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
                    self.0 = State::Over;
                    return Err(error.into());
                }
            }
        }
        if let State::Open(frames) = &mut self.0 {
            let limits = Limits {
                frame: settings.frame_bytes_max,
                message: settings.message_bytes_max,
                unpacked: settings.unpacked_bytes_max,
                text_allowed: settings.text_allowed,
            };
            let result = frames.receive(&mut bytes, limits, None, plain, reply);
            if result != Ok(None) {
                self.0 = State::Over;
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

    /// Says goodbye: appends a close frame to `out`. Before the upgrade an HTTP answer instead: 503
    /// if `code` says that the server goes away or has too much to do, else that the client took
    /// too long, 408. Nothing if the connection is over or was told so before.
    ///
    /// Then close the transport; or, to be sure that the client has read everything, go on
    /// receiving for a short time until [`Received::close`]. What the client still says is dropped.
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
                self.0 = State::Over;
            }
            State::Open(frames) => frames.close(Some(code), None, out),
            State::Over => {}
        }
    }
}

/// Answers the request that `bytes` go on with, once it is whole.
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
