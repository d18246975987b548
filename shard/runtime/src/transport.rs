//! The optional layers between a socket and MQTT: PROXY protocol, TLS and WebSocket.

mod info;
mod outbound;
mod settings;

use std::net::SocketAddr;
use std::sync::Arc;

use shard_engine::{RefusalCause, TransportInfo};
use shard_tls::{ChainSerials, Progress, TlsConnection, TlsError};
use wire_framing::{FrameError, ProxyHeader, WebSocket, WebSocketError};

use self::info::Opening;
use crate::by_connection::ByConnection;
use crate::gateway::Stream;
use crate::handshakes::HandshakeResult;
use crate::limits::CONTROL_BYTES_MAX;
use crate::refusal;
use crate::send_queue::SendQueue;
use crate::unread::Unread;

pub use settings::{CertificateName, SharedTls, TransportSettings, WebSocketTransport};

/// The transports of a shard's layered connections.
pub(crate) type Transports = ByConnection<Transport>;

/// The layers of one connection, outermost first. Plain TCP connections have no `Transport`.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Transport {
    settings: Arc<TransportSettings>,
    /// The bytes of the PROXY header received so far, while one is expected.
    proxy: Option<Box<[u8]>>,
    tls: Option<Box<TlsConnection>>,
    /// The client's certificate chain, for later CRLs.
    pub(crate) serials: ChainSerials,
    web_socket: Option<WebSocket>,
    /// The translator, on a gateway listener. The outer layers then carry its protocol instead of MQTT.
    pub(crate) gateway: Option<Box<Stream>>,
    /// What the handshakes have found, until the first MQTT bytes.
    opening: Option<Box<Opening>>,
    /// Whether the socket's peer is a trusted proxy.
    trusted: bool,
    /// Whether the access rules allow the client's address, as currently known.
    admitted: bool,
    /// Output to send at the end of the turn, preceded by headroom for a frame header.
    staged: Vec<u8>,
    /// Output that follows `staged` as the socket drains: a shared payload and all that comes after it.
    waiting: Option<Box<SendQueue>>,
    /// How much of that the socket has recently taken without blocking, in TLS records of the full size.
    records_taken: u8,
    /// MQTT bytes queued on the socket.
    unsent: u32,
    /// An upper bound on the layers' own unsent bytes, such as pongs and handshake messages.
    control_bytes: u32,
    /// The offset in the socket's send queue at which the last control byte ends.
    control_end: u32,
    /// WebSocket frames deferred because the preceding ones reached the turn's decompression limit.
    pending_frames: Option<Box<Unread>>,
    /// Whether any MQTT was sent, which implies that this is the home shard.
    has_sent_mqtt: bool,
    /// Whether input that may trigger a handover is waiting for the send queue to drain.
    input_deferred: bool,
    /// The peer has closed the transport, or it has failed.
    ended: bool,
    /// The failure was a WebSocket frame above the size limit.
    frame_too_large: bool,
}

/// The result of passing input through the layers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LayerOutcome {
    /// Any decoded bytes are in the scratch buffer.
    Continue,
    /// The input was decrypted in place, and now begins with this many MQTT bytes.
    Decrypted(usize),
    /// An expensive handshake step is pending: see [`Transport::take_tls`].
    HelloWaiting,
    /// The PROXY header was the only layer, so further input goes directly to the engine.
    Bare,
}

/// Buffers that all connections of a shard share, empty between calls.
#[derive(Default)]
pub(crate) struct Scratch {
    /// MQTT for the engine.
    pub(crate) plain: Vec<u8>,
    /// Bytes that the layers send to the peer.
    pub(crate) wire: Vec<u8>,
    /// TLS plaintext to be decoded as WebSocket frames.
    frames: Vec<u8>,
    /// WebSocket control output to be encrypted.
    reply: Vec<u8>,
}

/// Omits keys and client data.
impl core::fmt::Debug for Transport {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Transport")
            .field("ended", &self.ended)
            .finish_non_exhaustive()
    }
}

impl Transport {
    /// Creates the layers for a connection from `peer`. Returns `None` if it needs none.
    pub(crate) fn new(settings: &Arc<TransportSettings>, peer: SocketAddr) -> Option<Box<Self>> {
        let trusted = settings.trusts(peer.ip());
        let proxy = (settings.proxy_protocol && trusted).then(Box::default);
        if proxy.is_none() && settings.is_bare() {
            return None;
        }
        Some(Box::new(Self {
            settings: Arc::clone(settings),
            proxy,
            tls: settings.tls.as_ref().map(|tls| Box::new(tls.accept())),
            serials: ChainSerials::default(),
            web_socket: settings.web_socket.is_some().then(WebSocket::new),
            gateway: settings
                .gateway
                .as_ref()
                .map(|gateway| Box::new(Stream::new(gateway, peer))),
            opening: Some(Box::default()),
            trusted,
            admitted: settings.access.admit(peer.ip()),
            staged: Vec::new(),
            waiting: None,
            records_taken: 0,
            unsent: 0,
            control_bytes: 0,
            control_end: 0,
            pending_frames: None,
            has_sent_mqtt: false,
            input_deferred: false,
            ended: false,
            frame_too_large: false,
        }))
    }

    /// Sets the information that is known when the connection is accepted.
    pub(crate) fn set_info(&mut self, info: TransportInfo) {
        self.update_info(|own| *own = info);
    }

    /// Whether the transport has ended and the client's address is denied.
    pub(crate) const fn is_denied(&self) -> bool {
        self.ended && !self.admitted
    }

    /// Whether the transport will yield no more input. Bytes already decoded remain valid.
    pub(crate) const fn has_ended(&self) -> bool {
        self.ended && self.pending_frames.is_none()
    }

    /// Whether the connection must be served again even without new input.
    pub(crate) const fn is_unfinished(&self) -> bool {
        self.ended || self.pending_frames.is_some()
    }

    /// Stops accepting input. Before the first MQTT bytes, that is a refusal with this cause.
    pub(crate) fn end(&mut self, cause: RefusalCause, detail: &dyn core::fmt::Display) {
        if let Some(opening) = &mut self.opening {
            opening
                .failure
                .get_or_insert_with(|| (cause, detail.to_string()));
        }
        self.ended = true;
    }

    /// Whether a WebSocket frame exceeded the limit.
    pub(crate) const fn is_frame_too_large(&self) -> bool {
        self.frame_too_large
    }

    /// Whether TLS waits for the rest of a record.
    pub(crate) fn has_partial_record(&self) -> bool {
        self.tls
            .as_ref()
            .is_some_and(|tls| tls.has_partial_record())
    }

    /// Whether the next input may trigger a handover.
    pub(crate) const fn may_hand_over(&self) -> bool {
        !self.has_sent_mqtt
    }

    /// Marks the input as deferred until the send queue is empty.
    pub(crate) const fn defer_input(&mut self) {
        self.input_deferred = true;
    }

    /// Returns whether input was deferred, and clears the mark.
    pub(crate) const fn take_deferred(&mut self) -> bool {
        core::mem::replace(&mut self.input_deferred, false)
    }

    /// Whether reading must pause because too much control output is unsent.
    pub(crate) const fn is_backpressured(&self) -> bool {
        self.control_bytes > CONTROL_BYTES_MAX
    }

    /// Records `bytes` of control output, which brought the socket's send queue to `queued` bytes.
    pub(crate) fn count_control_bytes(&mut self, bytes: usize, queued: usize) {
        self.control_bytes = self.control_bytes.saturating_add(outbound::length(bytes));
        self.control_end = u32::try_from(queued).unwrap_or(u32::MAX);
    }

    /// Decodes the frames that [`Self::receive`] deferred. Returns `false` if there are none.
    pub(crate) fn resume_frames(&mut self, scratch: &mut Scratch) -> bool {
        let Some(pending_frames) = self.pending_frames.take() else {
            return false;
        };
        self.receive_web_socket(pending_frames.as_slice(), scratch);
        true
    }

    /// Decodes socket input. Appends MQTT to `scratch.plain`, unless the result is [`LayerOutcome::Decrypted`], and
    /// appends responses for the peer to `scratch.wire`.
    pub(crate) fn receive(&mut self, bytes: &mut [u8], scratch: &mut Scratch) -> LayerOutcome {
        if self.ended {
            return LayerOutcome::Continue;
        }
        let Some(mut header) = self.proxy.take().map(Vec::from) else {
            return self.receive_in_place(bytes, scratch);
        };
        header.extend_from_slice(bytes);
        match ProxyHeader::decode(&header) {
            Ok(Some((proxied, length))) => {
                self.record_proxy_header(&proxied);
                if !self.admitted {
                    self.ended = true;
                    return LayerOutcome::Continue;
                }
                let outcome = self.receive_tls(&header[length..], scratch);
                if self.settings.is_bare() {
                    LayerOutcome::Bare
                } else {
                    outcome
                }
            }
            Ok(None) => {
                self.proxy = Some(header.into());
                self.set_unfinished(Some("it closed the connection in its PROXY header"));
                LayerOutcome::Continue
            }
            Err(error) => self.fail(RefusalCause::ProxyProtocol, &error),
        }
    }

    /// Whether the next step starts a handshake rather than continuing one.
    pub(crate) fn is_first_step(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| !tls.is_answered())
    }

    /// Takes the TLS state for the handshake worker, after [`LayerOutcome::HelloWaiting`]. The connection is neither
    /// read nor written until the state is restored.
    pub(crate) const fn take_tls(&mut self) -> Option<Box<TlsConnection>> {
        self.tls.take()
    }

    /// Restores the TLS state from the worker and applies its result.
    pub(crate) fn restore_tls(
        &mut self,
        result: HandshakeResult,
        scratch: &mut Scratch,
    ) -> LayerOutcome {
        self.tls = Some(result.tls);
        self.decrypt(scratch, |_, plain, wire| {
            plain.extend_from_slice(&result.plain);
            wire.extend_from_slice(&result.wire);
            result.progress
        })
    }

    /// Decodes input, decrypting in place where possible.
    fn receive_in_place(&mut self, bytes: &mut [u8], scratch: &mut Scratch) -> LayerOutcome {
        let mut plain_len = 0;
        if self.tls.is_none() {
            self.receive_web_socket(bytes, scratch);
            return LayerOutcome::Continue;
        }
        let outcome = self.decrypt(scratch, |tls, plain, wire| {
            tls.open(bytes, &mut plain_len, plain, wire)
        });
        if plain_len == 0 {
            return outcome;
        }
        if self.web_socket.is_none() {
            return LayerOutcome::Decrypted(plain_len);
        }
        self.receive_web_socket(&bytes[..plain_len], scratch);
        outcome
    }

    fn receive_tls(&mut self, bytes: &[u8], scratch: &mut Scratch) -> LayerOutcome {
        if self.tls.is_none() || bytes.is_empty() {
            self.receive_web_socket(bytes, scratch);
            return LayerOutcome::Continue;
        }
        self.decrypt(scratch, |tls, plain, wire| tls.receive(bytes, plain, wire))
    }

    /// Runs a TLS step. The plaintext goes directly to `scratch.plain`, or through the WebSocket decoder if there is
    /// one.
    fn decrypt(
        &mut self,
        scratch: &mut Scratch,
        step: impl FnOnce(&mut TlsConnection, &mut Vec<u8>, &mut Vec<u8>) -> Result<Progress, TlsError>,
    ) -> LayerOutcome {
        let Some(tls) = &mut self.tls else {
            return LayerOutcome::Continue;
        };
        let is_framed = self.web_socket.is_some();
        let plain = if is_framed {
            &mut scratch.frames
        } else {
            &mut scratch.plain
        };
        let progress = step(tls, plain, &mut scratch.wire);
        if let Some(peer) = tls.take_peer() {
            self.record_tls_peer(&peer);
        }
        if is_framed {
            let mut frames = core::mem::take(&mut scratch.frames);
            self.receive_web_socket(&frames, scratch);
            frames.clear();
            scratch.frames = frames;
        }
        match progress {
            Ok(Progress::HelloWaiting) => LayerOutcome::HelloWaiting,
            Ok(Progress::Handshaking) => {
                self.set_unfinished(Some("it closed the connection in the TLS handshake"));
                LayerOutcome::Continue
            }
            Ok(Progress::Established) => LayerOutcome::Continue,
            Ok(Progress::PeerClosed) => {
                self.ended = true;
                LayerOutcome::Continue
            }
            Err(error) => self.fail(refusal::of_tls(&error), &error),
        }
    }

    fn receive_web_socket(&mut self, bytes: &[u8], scratch: &mut Scratch) {
        let (Some(web_socket), Some(settings)) = (&mut self.web_socket, &self.settings.web_socket)
        else {
            scratch.plain.extend_from_slice(bytes);
            return;
        };
        if bytes.is_empty() {
            return;
        }
        let mut reply = core::mem::take(&mut scratch.reply);
        let settings = settings.for_peer(self.trusted);
        let received = web_socket.receive(bytes, settings, &mut scratch.plain, &mut reply);
        if self.opening.is_some() && reply.is_empty() && !web_socket.is_open() {
            self.set_unfinished(Some("it closed the connection in its HTTP request"));
        }
        self.reply(&reply, &mut scratch.wire);
        reply.clear();
        scratch.reply = reply;
        match received {
            Ok(received) => {
                let left = &bytes[bytes.len() - received.left..];
                self.pending_frames = (!left.is_empty()).then(|| Box::new(Unread::new(left, 0)));
                if let Some(upgrade) = received.upgrade {
                    self.record_upgrade(upgrade);
                    if !self.admitted {
                        scratch.plain.clear();
                        self.pending_frames = None;
                        self.ended = true;
                    }
                }
                self.ended |= received.close.is_some();
            }
            Err(error) => {
                self.frame_too_large = matches!(error, WebSocketError::Frame(FrameError::TooLarge));
                self.fail(RefusalCause::WebSocket, &error);
            }
        }
    }

    /// Ends the transport after a protocol error. The failing layer has already written its error response.
    fn fail(&mut self, cause: RefusalCause, error: &dyn core::fmt::Display) -> LayerOutcome {
        tracing::debug!(code = "transport_refused", %error, "A transport refused what the peer sent");
        self.end(cause, error);
        LayerOutcome::Continue
    }
}
