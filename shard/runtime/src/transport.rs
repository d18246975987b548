//! What stands between a socket and MQTT on some listeners: a proxy's header, TLS, WebSocket.

mod introduce;
mod outbound;
mod settings;

use std::net::SocketAddr;
use std::sync::Arc;

use shard_engine::TransportInfo;
use shard_tls::{Progress, TlsConnection, TlsError};
use wire_framing::{FrameError, ProxyHeader, WebSocket, WebSocketError};

use crate::by_connection::ByConnection;
use crate::gateway::Stream;
use crate::handshakes::Answered;
use crate::limits::ANSWERS_BYTES_MAX;
use crate::unread::Unread;

pub use settings::{CertificateName, SharedTls, TransportSettings, WebSocketTransport};

/// The layers of those connections that have any.
pub(crate) type Transports = ByConnection<Transport>;

/// The layers of one connection that has any, outermost first. Plain TCP has none of this.
#[expect(
    clippy::struct_excessive_bools,
    reason = "facts that vary independently"
)]
pub(crate) struct Transport {
    settings: Arc<TransportSettings>,
    /// A proxy's header is to come; what has come of it.
    proxy: Option<Box<[u8]>>,
    tls: Option<Box<TlsConnection>>,
    web_socket: Option<WebSocket>,
    /// The translator, on a gateway's listener. The layers above carry its protocol then.
    pub(crate) gateway: Option<Box<Stream>>,
    /// Who the client is as far as is known; none once the engine was told.
    introduction: Option<Box<TransportInfo>>,
    /// Whether the socket's peer may say whom it speaks for.
    trusted: bool,
    /// Whether the client's address, as far as it is known, may connect.
    admitted: bool,
    /// MQTT that leaves at the end of the turn, behind room for a frame's head.
    staged: Vec<u8>,
    /// MQTT bytes that the socket was given and has not sent.
    unsent: u32,
    /// Bytes that the layers said themselves, as far as they may still wait to be sent.
    answers: u32,
    /// Bytes that the socket has to send until the last of them is gone.
    answers_until: u32,
    /// WebSocket frames that wait for another turn: what stands before them has unpacked to enough for one.
    packed: Option<Box<Unread>>,
    /// Whether the client was sent MQTT. Its session's home is here then.
    greeted: bool,
    /// Whether MQTT waits until all is sent, with which the connection may move.
    kept_back: bool,
    /// Nothing more will come from the peer, or nothing more is understood.
    over: bool,
    /// That is because a WebSocket frame exceeded the limit.
    frame_too_large: bool,
}

/// What becomes of a connection after its layers took some bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Passed {
    /// It goes on.
    On,
    /// It goes on, and so many bytes at the front of those that were received are MQTT now.
    Opened(usize),
    /// A handshake waits for its turn: see [`Transport::answer_hello`].
    HelloWaiting,
    /// The layers are done: bytes go straight to the engine from here on.
    Bare,
}

/// Buffers that all connections of a shard share, empty between calls.
#[derive(Default)]
pub(crate) struct Scratch {
    /// MQTT for the engine.
    pub(crate) plain: Vec<u8>,
    /// What the layers themselves have to say to the peer.
    pub(crate) wire: Vec<u8>,
    /// What came out of TLS, for WebSocket.
    frames: Vec<u8>,
    /// WebSocket's own answers, for TLS.
    reply: Vec<u8>,
}

/// Keys and what clients sent stay out of logs.
impl core::fmt::Debug for Transport {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Transport")
            .field("over", &self.over)
            .finish_non_exhaustive()
    }
}

impl Transport {
    /// The layers of a connection that `peer` opened; none if there are none for it.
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
            web_socket: settings.web_socket.is_some().then(WebSocket::new),
            gateway: settings
                .gateway
                .as_ref()
                .map(|gateway| Box::new(Stream::new(gateway, peer))),
            introduction: Some(Box::default()),
            trusted,
            admitted: settings.access.admit(peer.ip()),
            staged: Vec::new(),
            unsent: 0,
            answers: 0,
            answers_until: 0,
            packed: None,
            greeted: false,
            kept_back: false,
            over: false,
            frame_too_large: false,
        }))
    }

    /// Says what is known of the client before it has sent a byte.
    pub(crate) fn begin(&mut self, introduction: TransportInfo) {
        self.introduction = Some(Box::new(introduction));
    }

    /// Whether the client turned out to have an address that may not connect.
    pub(crate) const fn is_denied(&self) -> bool {
        self.over && !self.admitted
    }

    /// Whether no more MQTT will come: what there is still counts.
    pub(crate) const fn is_over(&self) -> bool {
        self.over && self.packed.is_none()
    }

    /// Whether it needs another turn although nothing may have been received.
    pub(crate) const fn is_unfinished(&self) -> bool {
        self.over || self.packed.is_some()
    }

    /// Takes nothing more from the peer.
    pub(crate) const fn end(&mut self) {
        self.over = true;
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

    /// Whether the connection may move to another shard with what comes next.
    pub(crate) const fn may_move(&self) -> bool {
        !self.greeted
    }

    /// Notes that MQTT was kept back until all is sent.
    pub(crate) const fn keep_back(&mut self) {
        self.kept_back = true;
    }

    /// Whether MQTT was kept back; it is not from here on.
    pub(crate) const fn take_kept_back(&mut self) -> bool {
        core::mem::replace(&mut self.kept_back, false)
    }

    /// Whether the peer does not read what the layers answer, and so is not to be read.
    pub(crate) const fn is_ignored(&self) -> bool {
        self.answers > ANSWERS_BYTES_MAX
    }

    /// Notes that the socket was given so many bytes of the layers' own, with which it has `queued` to send.
    pub(crate) fn answered(&mut self, bytes: usize, queued: usize) {
        self.answers = self.answers.saturating_add(outbound::length(bytes));
        self.answers_until = u32::try_from(queued).unwrap_or(u32::MAX);
    }

    /// Goes on with what [`Self::receive`] left for another turn; false if there is nothing.
    pub(crate) fn unpack(&mut self, scratch: &mut Scratch) -> bool {
        let Some(packed) = self.packed.take() else {
            return false;
        };
        self.receive_web_socket(packed.as_slice(), scratch);
        true
    }

    /// Takes what the socket received. Appends MQTT to `scratch.plain`, unless it is [`Passed::Opened`], and to `scratch.wire` what
    /// must be sent to the peer.
    pub(crate) fn receive(&mut self, bytes: &mut [u8], scratch: &mut Scratch) -> Passed {
        if self.over {
            return Passed::On;
        }
        let Some(mut header) = self.proxy.take().map(Vec::from) else {
            return self.open(bytes, scratch);
        };
        header.extend_from_slice(bytes);
        match ProxyHeader::decode(&header) {
            Ok(Some((proxied, length))) => {
                self.introduce_proxied(&proxied);
                if !self.admitted {
                    self.over = true;
                    return Passed::On;
                }
                let passed = self.receive_tls(&header[length..], scratch);
                if self.settings.is_bare() {
                    Passed::Bare
                } else {
                    passed
                }
            }
            Ok(None) => {
                self.proxy = Some(header.into());
                Passed::On
            }
            Err(error) => self.fail(&error),
        }
    }

    /// Whether a handshake begins with the next [`Self::answer_hello`]; else one goes on.
    pub(crate) fn begins(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| !tls.is_answered())
    }

    /// Gives TLS away, to have the hello answered elsewhere for which [`Passed::HelloWaiting`] was returned. Until it
    /// is back, the connection is not read, and there is nothing that it could be sent.
    pub(crate) const fn lend_tls(&mut self) -> Option<Box<TlsConnection>> {
        self.tls.take()
    }

    /// Takes TLS back, and what came of the hello.
    pub(crate) fn take_back(&mut self, answered: Answered, scratch: &mut Scratch) -> Passed {
        self.tls = Some(answered.tls);
        self.decrypt(scratch, |_, plain, wire| {
            plain.extend_from_slice(&answered.plain);
            wire.extend_from_slice(&answered.wire);
            answered.progress
        })
    }

    /// Answers the hello for which [`Passed::HelloWaiting`] was returned. It costs up to a millisecond.
    pub(crate) fn answer_hello(&mut self, scratch: &mut Scratch) -> Passed {
        self.decrypt(scratch, TlsConnection::answer_hello)
    }

    /// Has TLS open what it can where it stands.
    fn open(&mut self, bytes: &mut [u8], scratch: &mut Scratch) -> Passed {
        let mut text = 0;
        if self.tls.is_none() {
            self.receive_web_socket(bytes, scratch);
            return Passed::On;
        }
        let passed = self.decrypt(scratch, |tls, plain, wire| {
            tls.open(bytes, &mut text, plain, wire)
        });
        if text == 0 {
            return passed;
        }
        if self.web_socket.is_none() {
            return Passed::Opened(text);
        }
        self.receive_web_socket(&bytes[..text], scratch);
        passed
    }

    fn receive_tls(&mut self, bytes: &[u8], scratch: &mut Scratch) -> Passed {
        if self.tls.is_none() {
            self.receive_web_socket(bytes, scratch);
            return Passed::On;
        }
        self.decrypt(scratch, |tls, plain, wire| tls.receive(bytes, plain, wire))
    }

    /// Passes on what TLS makes of a step: MQTT without another copy, unless WebSocket stands between.
    fn decrypt(
        &mut self,
        scratch: &mut Scratch,
        step: impl FnOnce(&mut TlsConnection, &mut Vec<u8>, &mut Vec<u8>) -> Result<Progress, TlsError>,
    ) -> Passed {
        let Some(tls) = &mut self.tls else {
            return Passed::On;
        };
        let is_framed = self.web_socket.is_some();
        let plain = if is_framed {
            &mut scratch.frames
        } else {
            &mut scratch.plain
        };
        let progress = step(tls, plain, &mut scratch.wire);
        if let Some(peer) = tls.take_peer() {
            self.introduce_certified(&peer);
        }
        if is_framed {
            let mut frames = core::mem::take(&mut scratch.frames);
            self.receive_web_socket(&frames, scratch);
            frames.clear();
            scratch.frames = frames;
        }
        match progress {
            Ok(Progress::HelloWaiting) => Passed::HelloWaiting,
            Ok(Progress::Handshaking | Progress::Established) => Passed::On,
            Ok(Progress::PeerClosed) => {
                self.over = true;
                Passed::On
            }
            Err(error) => self.fail(&error),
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
        self.reply(&reply, &mut scratch.wire);
        reply.clear();
        scratch.reply = reply;
        match received {
            Ok(received) => {
                let left = &bytes[bytes.len() - received.left..];
                self.packed = (!left.is_empty()).then(|| Box::new(Unread::new(left, 0)));
                if let Some(upgrade) = received.upgrade {
                    self.introduce_upgraded(upgrade);
                    if !self.admitted {
                        scratch.plain.clear();
                        self.packed = None;
                        self.over = true;
                    }
                }
                self.over |= received.close.is_some();
            }
            Err(error) => {
                self.frame_too_large = matches!(error, WebSocketError::Frame(FrameError::TooLarge));
                self.fail(&error);
            }
        }
    }

    /// Notes that the peer broke the rules of a layer. What it is told has been said.
    fn fail(&mut self, error: &dyn core::fmt::Display) -> Passed {
        tracing::debug!(code = "transport_refused", %error, "A transport refused what the peer sent");
        self.over = true;
        Passed::On
    }
}
