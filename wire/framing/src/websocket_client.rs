//! The client's side of a WebSocket connection.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::frames::{Frames, Limits};
use crate::http::{PartialHead, response};
use crate::limits::HTTP_ANSWER_BYTES_MAX;
use crate::mask::Masks;
use crate::{ClientError, CloseCode, PeerClose};

/// An upgrade request. Its strings must not contain line breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpgradeRequest<'a> {
    /// The server's name or address, with its port if that is not the usual one.
    pub host: &'a str,
    /// The path, with a query if the server wants one; `/mqtt` for most brokers.
    pub path: &'a str,
    /// The sub-protocol to ask for.
    pub subprotocol: Subprotocol,
    /// More header lines, such as `("Authorization", "...")`.
    pub headers: &'a [(&'a str, &'a str)],
}

/// WebSocket subprotocols for MQTT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Subprotocol {
    /// `mqtt`, which every server of MQTT 3.1.1 and 5.0 knows, \[v5 6.0.0-3\].
    #[default]
    Mqtt,
    /// `mqttv3.1`, for servers that know only MQTT 3.1.
    MqttV31,
}

impl Subprotocol {
    /// Its registered name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mqtt => "mqtt",
            Self::MqttV31 => "mqttv3.1",
        }
    }
}

/// The client's side of a WebSocket connection, for load generators, bridges and tests.
///
/// # Specification
///
/// RFC 6455; MQTT 5.0 section 6.
#[derive(Debug)]
pub struct WebSocketClient {
    masks: Masks,
    state: State,
}

#[derive(Debug)]
enum State {
    /// The mask generator has not advanced, so it can reproduce the request's key.
    Upgrading(PartialHead, Subprotocol),
    Open(Frames),
    Closed,
}

impl WebSocketClient {
    /// Appends the upgrade request to `out`.
    ///
    /// `seed` should be random. It seeds a non-cryptographic generator for the key and the masks.
    #[must_use]
    pub fn connect(request: &UpgradeRequest<'_>, seed: u64, out: &mut Vec<u8>) -> Self {
        let masks = Masks::new(seed);
        let UpgradeRequest { host, path, .. } = request;
        let (key, subprotocol) = (key(&mut masks.clone()), request.subprotocol.name());
        let mut text = format!(
            "GET {path} HTTP/1.1\r\nHost: {host}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Protocol: {subprotocol}\r\n\
             Sec-WebSocket-Version: 13\r\n"
        );
        for (name, value) in request.headers {
            text.extend([name, ": ", value, "\r\n"]);
        }
        text.push_str("\r\n");
        out.extend_from_slice(text.as_bytes());
        let state = State::Upgrading(PartialHead::default(), request.subprotocol);
        Self { masks, state }
    }

    /// Consumes bytes from the transport, which need not end at a frame boundary.
    ///
    /// Appends payload to `plain` and responses to `reply`. If it returns the server's close frame,
    /// send the reply and wait for the server to close the transport.
    ///
    /// # Errors
    ///
    /// On a protocol violation, send `reply` and close the transport; `plain` has the payload
    /// received before it. Input after an error or the server's close frame is ignored.
    pub fn receive(
        &mut self,
        mut bytes: &[u8],
        plain: &mut Vec<u8>,
        reply: &mut Vec<u8>,
    ) -> Result<Option<PeerClose>, ClientError> {
        if let State::Upgrading(head, subprotocol) = &mut self.state {
            match upgrade(head, *subprotocol, &mut self.masks, &mut bytes) {
                Ok(false) => return Ok(None),
                Ok(true) => self.state = State::Open(Frames::new(None)),
                Err(error) => {
                    self.state = State::Closed;
                    return Err(error);
                }
            }
        }
        let State::Open(frames) = &mut self.state else {
            return Ok(None);
        };
        let masks = Some(&mut self.masks);
        let result = frames.receive(&mut bytes, Limits::NONE, masks, plain, reply);
        if result != Ok(None) {
            self.state = State::Closed;
        }
        Ok(result?)
    }

    /// Appends `plain` to `out` as one binary message; nothing before the server accepted the
    /// upgrade, nor after a close frame.
    pub fn send(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        if let State::Open(frames) = &mut self.state {
            frames.send(plain, Some(&mut self.masks), out);
        }
    }

    /// Whether messages can be sent: after the upgrade and before any close frame.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(&self.state, State::Open(frames) if frames.is_open())
    }

    /// Appends a close frame to `out`, unless one was sent before or there is no WebSocket yet.
    ///
    /// Then keep receiving until the server closes the transport or a timeout expires.
    pub fn close(&mut self, code: CloseCode, out: &mut Vec<u8>) {
        if let State::Open(frames) = &mut self.state {
            frames.close(Some(code), Some(&mut self.masks), out);
        }
    }
}

/// `Sec-WebSocket-Key`, which is the generator's first output.
fn key(masks: &mut Masks) -> String {
    STANDARD.encode(masks.nonce())
}

/// Buffers and validates the response. Returns whether the handshake is complete.
fn upgrade(
    partial: &mut PartialHead,
    subprotocol: Subprotocol,
    masks: &mut Masks,
    bytes: &mut &[u8],
) -> Result<bool, ClientError> {
    let Some(head) = partial.take(bytes, HTTP_ANSWER_BYTES_MAX)? else {
        return Ok(false);
    };
    response::check(&head, &key(masks), subprotocol)?;
    Ok(true)
}
