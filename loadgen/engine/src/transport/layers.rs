//! The TLS and WebSocket layers of one connection.

use loadgen_work::ClientNumber;
use wire_framing::{CloseCode, WebSocketClient};
use wire_message::Instant;

use super::Progress;
use super::error::explain;
use super::settings::Settings;
use super::tls::TlsClient;

/// TLS, WebSocket, or WebSocket in TLS.
pub(super) struct Layers {
    tls: Option<Box<TlsClient>>,
    /// With TLS, this is created after the TLS handshake.
    web_socket: Option<Box<WebSocketClient>>,
    began: Instant,
    is_open: bool,
}

/// Shared buffers for the data between the TLS and WebSocket layers.
#[derive(Default)]
pub(super) struct Scratch {
    received: Vec<u8>,
    sent: Vec<u8>,
}

impl Layers {
    /// A connection whose first bytes were written at `now`.
    pub(super) fn new(
        tls: Option<TlsClient>,
        web_socket: Option<WebSocketClient>,
        now: Instant,
    ) -> Self {
        Self {
            tls: tls.map(Box::new),
            web_socket: web_socket.map(Box::new),
            began: now,
            is_open: false,
        }
    }

    pub(super) fn receive(
        &mut self,
        client: ClientNumber,
        bytes: &mut [u8],
        settings: &mut Settings,
        scratch: &mut Scratch,
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, String> {
        let Scratch { received, sent } = scratch;
        received.clear();
        sent.clear();
        let mut is_over = false;
        if let Some(tls) = &mut self.tls {
            let content = if settings.has_web_socket() {
                &mut *received
            } else {
                &mut *plain
            };
            let result = tls.receive(bytes, content, wire);
            is_over = result.map_err(|error| explain(&error))?;
            if !tls.is_handshaking() && self.web_socket.is_none() {
                self.web_socket = settings.upgrade(client, sent).map(Box::new);
            }
        } else {
            received.extend_from_slice(bytes);
        }
        let mut result = Ok(None);
        if let Some(web_socket) = &mut self.web_socket {
            result = web_socket.receive(received, plain, sent);
        }
        match &mut self.tls {
            Some(tls) if !sent.is_empty() => tls.send(sent, wire),
            Some(_) => {}
            None => wire.append(sent),
        }
        let closed = result.map_err(|error| format!("WebSocket: {error}"))?;
        if !self.is_open && self.pending_handshake().is_none() {
            self.is_open = true;
            return Ok(Progress::Opened);
        }
        Ok(if is_over || closed.is_some() {
            Progress::Over
        } else {
            Progress::Same
        })
    }

    pub(super) fn send(&mut self, packets: &[u8], scratch: &mut Scratch, wire: &mut Vec<u8>) {
        match (&mut self.tls, &mut self.web_socket) {
            (None, None) => wire.extend_from_slice(packets),
            (None, Some(web_socket)) => web_socket.send(packets, wire),
            (Some(tls), None) => tls.send(packets, wire),
            (Some(tls), Some(web_socket)) => {
                scratch.sent.clear();
                web_socket.send(packets, &mut scratch.sent);
                tls.send(&scratch.sent, wire);
            }
        }
    }

    /// Writes the WebSocket close frame and the TLS `close_notify`, as applicable.
    pub(super) fn close(&mut self, scratch: &mut Scratch, wire: &mut Vec<u8>) {
        scratch.sent.clear();
        if let Some(web_socket) = &mut self.web_socket {
            web_socket.close(CloseCode::NORMAL, &mut scratch.sent);
        }
        if let Some(tls) = &mut self.tls {
            if !scratch.sent.is_empty() {
                tls.send(&scratch.sent, wire);
            }
            tls.close(wire);
        } else {
            wire.append(&mut scratch.sent);
        }
    }

    /// The partial TLS record that must precede the next input.
    pub(super) fn partial(&self) -> &[u8] {
        self.tls.as_ref().map_or(&[], |tls| tls.partial())
    }

    pub(super) fn began(&self) -> Instant {
        self.began
    }

    /// Whether TLS resumed a former session; `None` without TLS.
    pub(super) fn is_resumed(&self) -> Option<bool> {
        self.tls.as_ref().map(|tls| tls.is_resumed())
    }

    /// Whether the TLS handshake is in progress.
    pub(super) fn is_tls_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_handshaking())
    }

    /// The name of the pending handshake step, if any.
    pub(super) fn pending_handshake(&self) -> Option<&'static str> {
        if self.is_tls_handshaking() {
            return Some("TLS handshake");
        }
        // A WebSocket that is closing was open before.
        let web_socket = self.web_socket.as_ref().filter(|_| !self.is_open);
        web_socket
            .is_some_and(|web_socket| !web_socket.is_open())
            .then_some("WebSocket upgrade")
    }
}
