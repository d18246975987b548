//! TLS state of one connection, during and after the handshake.

use core::any::Any;
use std::sync::Arc;

use quinn_proto::crypto::{
    ExportKeyingMaterialError, HeaderKey, KeyPair, Keys, PacketKey, Session as QuicSession,
};
use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{ConnectionId, Side, TransportError, TransportErrorCode};
use rustls::HandshakeKind;
use rustls::quic::{ClientConnection, Connection, KeyChange, Space, Suite, Version};

use super::early_data::EarlyData;
use super::keys::{Renumbering, keys};
use super::next_keys::NextKeys;
use super::server::AwaitingHello;
use super::{parameters, server, version};
use crate::QuicPeer;

/// The TLS side of one QUIC connection.
pub(super) struct Session {
    version: Version,
    suite: Suite,
    state: State,
    /// Server only: present during a handshake on a listener with 0-RTT.
    early_data: Option<Box<EarlyData>>,
    /// The packet number space in which the peer's next TLS message is expected.
    space: Space,
    /// Keys of the next key phase, once 1-RTT keys exist.
    next: Option<Arc<NextKeys>>,
    /// Whether `next` was handed to `quinn-proto`, so that the next request must advance it.
    next_taken: bool,
}

enum State {
    /// Server only: no data has arrived yet.
    AwaitingHello(Box<AwaitingHello>),
    Handshaking(Box<Connection>),
    /// Only the peer information remains; `None` in the usual case that it is empty.
    Done(Option<Box<QuicPeer>>),
}

impl Session {
    pub(super) fn client(client: ClientConnection, version: Version, suite: Suite) -> Self {
        let state = State::Handshaking(Box::new(Connection::Client(client)));
        Self::new(state, version, suite)
    }

    pub(super) fn server(awaiting: AwaitingHello, version: Version, suite: Suite) -> Self {
        Self::new(State::AwaitingHello(Box::new(awaiting)), version, suite)
    }

    const fn new(state: State, version: Version, suite: Suite) -> Self {
        Self {
            version,
            suite,
            state,
            early_data: None,
            space: Space::Initial,
            next: None,
            next_taken: false,
        }
    }

    fn side(&self) -> Side {
        match &self.state {
            State::Handshaking(tls) if matches!(**tls, Connection::Client(_)) => Side::Client,
            // A client stays in `Handshaking`.
            State::AwaitingHello(_) | State::Handshaking(_) | State::Done(_) => Side::Server,
        }
    }
}

impl QuicSession for Session {
    fn initial_keys(&self, id: &ConnectionId, side: Side) -> Keys {
        server::initial_keys(&self.suite, self.version, id, side)
    }

    fn handshake_data(&self) -> Option<Box<dyn Any>> {
        None
    }

    /// A [`QuicPeer`], once the handshake is over.
    fn peer_identity(&self) -> Option<Box<dyn Any>> {
        let peer = match &self.state {
            State::AwaitingHello(_) => QuicPeer::default(),
            State::Handshaking(tls) => peer(tls),
            State::Done(peer) => peer.as_deref().cloned().unwrap_or_default(),
        };
        Some(Box::new(peer))
    }

    fn early_crypto(&self) -> Option<(Box<dyn HeaderKey>, Box<dyn PacketKey>)> {
        let State::Handshaking(tls) = &self.state else {
            return None;
        };
        let keys = tls.zero_rtt_keys()?;
        let packet: Box<dyn PacketKey> = if version::is_version_2(self.version) {
            Box::new(Renumbering(keys.packet))
        } else {
            Box::new(keys.packet)
        };
        Some((Box::new(keys.header), packet))
    }

    fn early_data_accepted(&self) -> Option<bool> {
        match &self.state {
            State::Handshaking(tls) => match &**tls {
                Connection::Client(client) => Some(client.is_early_data_accepted()),
                Connection::Server(_) => None,
            },
            State::AwaitingHello(_) | State::Done(_) => None,
        }
    }

    fn is_handshaking(&self) -> bool {
        match &self.state {
            State::AwaitingHello(_) => true,
            State::Handshaking(tls) => tls.is_handshaking(),
            State::Done(_) => false,
        }
    }

    fn read_handshake(&mut self, bytes: &[u8]) -> Result<bool, TransportError> {
        if let State::AwaitingHello(awaiting) = &mut self.state {
            let (tls, early_data) = awaiting.begin(bytes, self.version);
            self.state = State::Handshaking(Box::new(tls));
            self.early_data = early_data.map(Box::new);
        }
        let State::Handshaking(tls) = &mut self.state else {
            // [RFC 9001 section 6] forbids TLS key updates, and no other message from a client is
            // valid here.
            return Err(TransportError {
                code: TransportErrorCode::crypto(UNEXPECTED_MESSAGE),
                frame: None,
                reason: "TLS message after the handshake".to_owned(),
            });
        };
        if let (Some(early_data), Connection::Server(server)) = (&mut self.early_data, &mut **tls) {
            early_data.check_replay(bytes, server);
        }
        match tls.read_hs_in_space(bytes, self.space) {
            Ok(()) => Ok(false),
            Err(error) => {
                let alert = tls.alert().map_or(INTERNAL_ERROR, u8::from);
                Err(TransportError {
                    code: TransportErrorCode::crypto(alert),
                    frame: None,
                    reason: error.to_string(),
                })
            }
        }
    }

    fn transport_parameters(&self) -> Result<Option<TransportParameters>, TransportError> {
        let State::Handshaking(tls) = &self.state else {
            return Ok(None);
        };
        let Some(encoded) = tls.quic_transport_parameters() else {
            return Ok(None);
        };
        parameters::decode(encoded, self.side()).map(Some)
    }

    fn write_handshake(&mut self, buffer: &mut Vec<u8>) -> Option<Keys> {
        let State::Handshaking(tls) = &mut self.state else {
            return None;
        };
        let start = buffer.len();
        match tls.write_hs(buffer) {
            Some(KeyChange::Handshake { keys: change }) => {
                self.space = Space::Handshake;
                Some(keys(change, self.version, false))
            }
            Some(KeyChange::OneRtt { keys: change, next }) => {
                let next = NextKeys::new(next, &*change.local.packet);
                self.next = Some(Arc::new(next));
                Some(keys(change, self.version, true))
            }
            None => {
                if tls.is_handshaking() {
                    return None;
                }
                if let Some(early_data) = self.early_data.take() {
                    early_data.issue_ticket(buffer, start);
                }
                // Session tickets arrive in this space, which is why clients keep their TLS state.
                self.space = Space::ApplicationData;
                if matches!(**tls, Connection::Server(_)) {
                    let peer = peer(tls);
                    let worth_keeping = peer != QuicPeer::default();
                    self.state = State::Done(worth_keeping.then(|| Box::new(peer)));
                }
                None
            }
        }
    }

    fn next_1rtt_keys(&mut self) -> Option<KeyPair<Box<dyn PacketKey>>> {
        let next = self.next.as_mut()?;
        if self.next_taken {
            *next = Arc::new(next.following());
        }
        self.next_taken = true;
        Some(next.pair())
    }

    fn is_valid_retry(&self, original: &ConnectionId, header: &[u8], payload: &[u8]) -> bool {
        let Some((token, tag)) = payload.split_last_chunk::<16>() else {
            return false;
        };
        server::retry_tag(self.version, original, &[header, token].concat()) == *tag
    }

    /// Always fails: no caller needs it, and the secrets are freed after the handshake.
    fn export_keying_material(
        &self,
        _output: &mut [u8],
        _label: &[u8],
        _context: &[u8],
    ) -> Result<(), ExportKeyingMaterialError> {
        Err(ExportKeyingMaterialError)
    }
}

/// TLS alerts (RFC 8446 section 6).
const UNEXPECTED_MESSAGE: u8 = 10;
const INTERNAL_ERROR: u8 = 80;

fn peer(tls: &Connection) -> QuicPeer {
    let server_name = match tls {
        Connection::Client(_) => None,
        Connection::Server(server) => server.server_name().map(Into::into),
    };
    let chain = tls.peer_certificates().unwrap_or_default();
    let mut certificates = chain.iter().map(|it| Box::<[u8]>::from(it.as_ref()));
    QuicPeer {
        server_name,
        certificate: certificates.next(),
        issuers: certificates.collect(),
        is_chain_resumed: !chain.is_empty() && tls.handshake_kind() == Some(HandshakeKind::Resumed),
    }
}
