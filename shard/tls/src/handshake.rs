//! The handshake: rustls does it, fed record by record, so that it never sees what comes after.

use std::sync::Arc;

use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{AlertDescription, HandshakeKind, ProtocolVersion};

use crate::acceptor::Shared;
use crate::direction::{Content, Direction, HEADER_BYTES};
use crate::hello::{Hello, find_hello};
use crate::limits::{HANDSHAKE_BYTES_MAX, RECORD_BODY_MAX, RECORD_PLAIN_MAX};
use crate::peer::{ClientCertificate, Peer};
use crate::protection::Protection;
use crate::sm::{RFC8998_SUITE, SmDirection};
use crate::traffic::Traffic;
use crate::witness::Witness;
use crate::{TlsError, TlsVersion};

/// A fatal alert in the clear, `record_overflow`.
const RECORD_OVERFLOW: [u8; 7] = [21, 3, 3, 0, 2, 2, 22];

/// Where a handshake stands.
pub(crate) enum Step {
    /// The client must send more.
    Waiting,
    /// The next record completes a `ClientHello`, or is another that costs as much.
    HelloWaiting,
    Done(Box<Established>),
    /// Done, with an SM cipher suite.
    SmDone(Box<Established<SmDirection>>),
}

/// What a handshake leaves.
pub(crate) struct Established<D = Direction> {
    /// Boxed from the first, because keys that are moved out of a box stay behind in free memory.
    pub(crate) traffic: Box<Traffic<D>>,
    pub(crate) peer: Peer,
    /// What the client sent behind its last message.
    pub(crate) rest: Vec<u8>,
}

/// A handshake from the first byte on.
pub(crate) struct Handshake {
    shared: Arc<Shared>,
    /// What came and rustls has not let go of.
    incoming: Vec<u8>,
    /// How much of it rustls has been given: whole records.
    given: usize,
    /// Exists once a hello is to be answered: silent clients cost no more than their bytes.
    running: Option<Box<Running>>,
}

struct Running {
    connection: UnbufferedServerConnection,
    witness: Arc<Witness>,
    /// Whether the client was asked for another hello and sent it.
    hello_again: bool,
}

impl Handshake {
    pub(crate) const fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            incoming: Vec::new(),
            given: 0,
            running: None,
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Adds what the socket read. Only what is left of earlier reads counts: a client may send much behind
    /// its last message.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), TlsError> {
        if self.incoming.len() > HANDSHAKE_BYTES_MAX {
            return Err(TlsError::Protocol("the handshake is too long".to_owned()));
        }
        self.incoming.extend_from_slice(bytes);
        Ok(())
    }

    /// Goes on as far as the bytes lead, over what costs if `may_work`, but over one hello only.
    pub(crate) fn advance(&mut self, may_work: bool, wire: &mut Vec<u8>) -> Result<Step, TlsError> {
        let mut may_answer = may_work;
        loop {
            let ahead = &self.incoming[self.given..];
            let next = match self.awaits_hello(ahead).then(|| find_hello(ahead)) {
                Some(Hello::Partial) => None,
                Some(Hello::Whole(_)) if !may_answer => return Ok(Step::HelloWaiting),
                Some(Hello::Whole(end)) => {
                    may_answer = false;
                    if let Some(running) = &mut self.running {
                        running.hello_again = true;
                    }
                    Some(end)
                }
                // What is no hello goes to rustls, which knows the answer.
                Some(Hello::Stranger) | None => self.whole_record(ahead, wire)?,
            };
            let Some(next) = next else {
                return Ok(Step::Waiting);
            };
            if !may_work && self.costs_again() {
                return Ok(Step::HelloWaiting);
            }
            self.given += next;
            if self.process(wire)? {
                return self.finish(wire);
            }
        }
    }

    /// Whether the next message is a `ClientHello`: the first, or the one asked for again.
    fn awaits_hello(&self, ahead: &[u8]) -> bool {
        self.running.as_ref().is_none_or(|running| {
            let asked = running.connection.handshake_kind()
                == Some(HandshakeKind::FullWithHelloRetryRequest);
            // A `change_cipher_spec` may stand before it, RFC 8446 appendix D.4.
            let is_handshake = ahead.first() == Some(&(Content::Handshake as u8));
            asked && !running.hello_again && is_handshake
        })
    }

    /// Where the record ends that `ahead` begins with, if it is whole.
    fn whole_record(&self, ahead: &[u8], wire: &mut Vec<u8>) -> Result<Option<usize>, TlsError> {
        let is_first = self.running.is_none();
        let body_bytes_max = if is_first {
            RECORD_PLAIN_MAX
        } else {
            RECORD_BODY_MAX
        };
        whole_record(ahead, body_bytes_max).inspect_err(|_| {
            // Later ones would have to be encrypted, by keys that rustls has.
            if is_first {
                wire.extend_from_slice(&RECORD_OVERFLOW);
            }
        })
    }

    /// Whether what follows the hello costs too: a key exchange with TLS 1.2, signatures with certificates.
    fn costs_again(&self) -> bool {
        self.running.as_ref().is_some_and(|running| {
            let is_old = running.connection.protocol_version() == Some(ProtocolVersion::TLSv1_2);
            let is_resumed = running.connection.handshake_kind() == Some(HandshakeKind::Resumed);
            !is_resumed && (is_old || self.shared.asks_for_certificates())
        })
    }

    /// Lets rustls work on the records it was given; whether the handshake is over.
    fn process(&mut self, wire: &mut Vec<u8>) -> Result<bool, TlsError> {
        let running = self.running.get_or_insert_with(|| {
            let (connection, witness) = self.shared.begin(&self.incoming[..self.given]);
            Box::new(Running {
                connection,
                witness,
                hello_again: false,
            })
        });
        loop {
            let given = &mut self.incoming[..self.given];
            let UnbufferedStatus { discard, state } = running.connection.process_tls_records(given);
            let over = match state {
                Ok(ConnectionState::EncodeTlsData(data)) => {
                    encode(data, wire);
                    None
                }
                Ok(ConnectionState::TransmitTlsData(data)) => {
                    data.done();
                    None
                }
                Ok(ConnectionState::BlockedHandshake) => Some(false),
                Ok(ConnectionState::WriteTraffic(_)) => Some(true),
                Ok(ConnectionState::PeerClosed | ConnectionState::Closed) => {
                    return Err(TlsError::PeerAlert("CloseNotify".to_owned()));
                }
                Ok(other) => {
                    // Neither early data nor text can come: it is not offered, and records go in one by one.
                    return Err(TlsError::Protocol(format!("{other:?} in a handshake")));
                }
                Err(error) => {
                    running.alert(wire);
                    if error == rustls::Error::NoCertificatesPresented {
                        self.shared.log_missing_certificate();
                    }
                    return Err(error.into());
                }
            };
            self.incoming.drain(..discard);
            self.given -= discard;
            if let Some(over) = over {
                return Ok(over);
            }
        }
    }

    /// Takes over from rustls.
    fn finish(&mut self, wire: &mut Vec<u8>) -> Result<Step, TlsError> {
        let running = self
            .running
            .take()
            .expect("a handshake that is over has run");
        let Running {
            connection,
            witness,
            ..
        } = *running;
        let unsupported =
            || TlsError::Protocol("rustls negotiated parameters that were not offered".to_owned());
        let version = match connection.protocol_version() {
            Some(ProtocolVersion::TLSv1_2) => TlsVersion::Tls12,
            Some(ProtocolVersion::TLSv1_3) => TlsVersion::Tls13,
            _ => return Err(unsupported()),
        };
        let suite = connection
            .negotiated_cipher_suite()
            .and_then(crate::suites::name)
            .ok_or_else(unsupported)?;
        let is_sm = suite == RFC8998_SUITE;
        let chain = connection.peer_certificates().unwrap_or_default();
        let resumed = connection.handshake_kind() == Some(HandshakeKind::Resumed);
        // A ticket outlives what it was given for.
        let stale = resumed
            .then(|| self.shared.check_again(chain).err())
            .flatten();
        let peer = Peer {
            version,
            suite,
            server_name: witness.server_name(),
            protocol: connection
                .alpn_protocol()
                .map(|protocol| String::from_utf8_lossy(protocol).into()),
            resumed,
            identity: None,
            certificate: chain
                .first()
                .map(|certificate| ClientCertificate::new(certificate)),
        };
        let (secrets, _) = connection.dangerous_into_kernel_connection()?;
        let (client, server) = (witness.client_secret(), witness.server_secret());
        if is_sm {
            let (client, server) = client.zip(server).ok_or_else(unsupported)?;
            let receive = SmDirection::from_secret(&client, secrets.rx.0);
            let send = SmDirection::from_secret(&server, secrets.tx.0);
            return self
                .establish((receive, send), peer, stale, wire)
                .map(Step::SmDone);
        }
        let receive = Direction::from_rustls(version, secrets.rx, client);
        let send = Direction::from_rustls(version, secrets.tx, server);
        let directions = receive.zip(send).ok_or_else(unsupported)?;
        self.establish(directions, peer, stale, wire)
            .map(Step::Done)
    }

    /// Starts the record layer, unless the certificate in a client's ticket has become `stale`.
    fn establish<D: Protection>(
        &mut self,
        (receive, send): (D, D),
        peer: Peer,
        stale: Option<rustls::Error>,
        wire: &mut Vec<u8>,
    ) -> Result<Box<Established<D>>, TlsError> {
        let mut traffic = Box::new(Traffic::new(receive, send));
        if let Some(error) = stale {
            traffic.refuse(AlertDescription::CertificateExpired, wire);
            return Err(error.into());
        }
        Ok(Box::new(Established {
            traffic,
            peer,
            rest: self.incoming.split_off(self.given),
        }))
    }
}

impl Running {
    /// Appends the alerts that rustls has for the client.
    fn alert(&mut self, wire: &mut Vec<u8>) {
        // Not once more than it has something: it would look at what it refused again.
        while self.connection.wants_write() {
            let state = self.connection.process_tls_records(&mut []).state;
            let Ok(ConnectionState::EncodeTlsData(data)) = state else {
                return;
            };
            encode(data, wire);
        }
    }
}

/// Appends what rustls has to send.
fn encode<Data>(mut data: EncodeTlsData<'_, Data>, wire: &mut Vec<u8>) {
    let start = wire.len();
    // The first call only tells the size.
    if let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) {
        wire.resize(start + size.required_size, 0);
        data.encode(&mut wire[start..])
            .expect("the size is the one that was asked for");
    }
}

/// Where the record ends that `bytes` begin with, if it is whole. What is no record is whole at once: the
/// library refuses it.
pub(crate) fn whole_record(bytes: &[u8], body_bytes_max: usize) -> Result<Option<usize>, TlsError> {
    let [content, major, _, high, low, ..] = *bytes else {
        return Ok(None);
    };
    if !(20..=23).contains(&content) || major != 3 {
        return Ok(Some(bytes.len()));
    }
    let body_bytes = usize::from(u16::from_be_bytes([high, low]));
    if body_bytes > body_bytes_max {
        return Err(TlsError::Protocol("a record is too long".to_owned()));
    }
    let end = HEADER_BYTES + body_bytes;
    Ok((bytes.len() >= end).then_some(end))
}
