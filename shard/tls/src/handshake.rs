//! Drives a rustls server handshake one record at a time, so that rustls never consumes application data.

use std::sync::Arc;

use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{AlertDescription, HandshakeKind, ProtocolVersion};

use crate::acceptor::RustlsContext;
use crate::direction::{ContentType, Direction, HEADER_BYTES};
use crate::fatal::plain_alert;
use crate::hello::{Hello, find_hello};
use crate::hooks::HandshakeHooks;
use crate::legacy::{LegacyConnection, LegacySuite};
use crate::limits::{HANDSHAKE_BYTES_MAX, RECORD_BODY_MAX, RECORD_PLAIN_MAX};
use crate::offer::Offer;
use crate::peer::{ClientCertificate, Peer};
use crate::protection::Protection;
use crate::record_limit::RecordLimit;
use crate::sm::{RFC8998_SUITE, SmDirection};
use crate::traffic::Traffic;
use crate::{TlsError, TlsVersion};

/// The result of advancing a handshake.
pub(crate) enum Step {
    /// The handshake needs more input.
    Waiting,
    /// The next step is expensive: a complete `ClientHello`, or another message that needs public-key operations.
    HelloWaiting,
    Done(Box<Established>),
    /// Done, with an SM cipher suite.
    SmDone(Box<Established<SmDirection>>),
    /// The client needs a legacy suite. Its hello is still to be answered.
    Legacy(Box<LegacyConnection>),
}

/// The result of a completed handshake.
pub(crate) struct Established<D = Direction> {
    /// Boxed from the start, because moving keys out of a box leaves a copy in freed memory.
    pub(crate) traffic: Box<Traffic<D>>,
    pub(crate) peer: Peer,
    /// Bytes received after the client's last handshake message.
    pub(crate) rest: Vec<u8>,
}

/// A server handshake with certificates.
pub(crate) struct Handshake {
    shared: Arc<RustlsContext>,
    /// Received bytes that rustls has not discarded yet.
    incoming: Vec<u8>,
    /// Length of the prefix of `incoming` that was passed to rustls, in whole records.
    fed: usize,
    /// Created when the hello is answered, so that a stalled client costs only its buffered bytes.
    running: Option<Box<Running>>,
}

struct Running {
    connection: UnbufferedServerConnection,
    hooks: Arc<HandshakeHooks>,
    limit: RecordLimit,
    /// Whether the second `ClientHello` has arrived after a `HelloRetryRequest`.
    has_second_hello: bool,
}

impl Handshake {
    pub(crate) const fn new(shared: Arc<RustlsContext>) -> Self {
        Self {
            shared,
            incoming: Vec::new(),
            fed: 0,
            running: None,
        }
    }

    /// Whether the first `ClientHello` has been answered.
    pub(crate) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Buffers received bytes. The limit applies only to what is left of earlier reads, because a lot of application
    /// data may follow the last handshake message.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), TlsError> {
        if self.incoming.len() > HANDSHAKE_BYTES_MAX {
            return Err(TlsError::Protocol("the handshake is too long".to_owned()));
        }
        self.incoming.extend_from_slice(bytes);
        Ok(())
    }

    /// Processes buffered records. Performs public-key operations only if `may_work`, and answers at most one hello.
    pub(crate) fn advance(&mut self, may_work: bool, wire: &mut Vec<u8>) -> Result<Step, TlsError> {
        let mut may_answer = may_work;
        loop {
            let ahead = &self.incoming[self.fed..];
            let next = match self.awaits_hello(ahead).then(|| find_hello(ahead)) {
                Some(Hello::Partial) => None,
                Some(Hello::Complete(_)) if !may_answer => return Ok(Step::HelloWaiting),
                Some(Hello::Complete(end)) => {
                    may_answer = false;
                    if let Some(running) = &mut self.running {
                        running.has_second_hello = true;
                    }
                    Some(end)
                }
                // Pass anything else to rustls, which chooses the alert.
                Some(Hello::Other) | None => self.complete_record_bytes(ahead, wire)?,
            };
            let Some(next) = next else {
                return Ok(Step::Waiting);
            };
            if !may_work && self.is_next_flight_expensive() {
                return Ok(Step::HelloWaiting);
            }
            self.fed += next;
            if self.running.is_none() {
                if let Some(legacy) = self.begin(wire)? {
                    return Ok(Step::Legacy(legacy));
                }
            } else if self.process(wire)? {
                return self.finish(wire);
            }
        }
    }

    /// Processes the client's first message. Returns a legacy connection if only that can serve it.
    fn begin(&mut self, wire: &mut Vec<u8>) -> Result<Option<Box<LegacyConnection>>, TlsError> {
        // rustls joins the records of a hello in place.
        let original = self.shared.legacy.as_ref().map(|_| self.incoming.clone());
        let is_hello = matches!(find_hello(&self.incoming), Hello::Complete(_));
        let is_tls = matches!(self.incoming[..], [20..=23, ..]);
        let start = wire.len();
        let outcome = if self.shared.is_legacy_only {
            wire.extend(plain_alert(AlertDescription::HandshakeFailure));
            Err(TlsError::Incompatible("no shared cipher".to_owned()))
        } else {
            self.process(wire)
        };
        let mut reason = match outcome {
            Ok(_) => return Ok(None),
            Err(_) if !is_tls => return Err(TlsError::Protocol("this is not TLS".to_owned())),
            Err(TlsError::Incompatible(reason)) if is_hello => reason,
            Err(error) => return Err(error),
        };
        let incoming = original.unwrap_or_else(|| std::mem::take(&mut self.incoming));
        let offer = Offer::new(&incoming);
        if let Some(legacy) = self.shared.legacy.as_ref().filter(|it| it.serves(&offer)) {
            wire.truncate(start);
            return Ok(Some(Box::new(LegacyConnection::new(
                legacy, incoming, wire,
            )?)));
        }
        if !offer
            .suites()
            .any(|suite| crate::suites::is_aes(suite.into()))
        {
            for suite in LegacySuite::offered(&offer) {
                reason.extend(["; it offers ", suite.name]);
            }
        }
        Err(TlsError::Incompatible(reason))
    }

    /// Whether a `ClientHello` is expected: the first, or the second after a `HelloRetryRequest`.
    fn awaits_hello(&self, ahead: &[u8]) -> bool {
        self.running.as_ref().is_none_or(|running| {
            let retry_requested = running.connection.handshake_kind()
                == Some(HandshakeKind::FullWithHelloRetryRequest);
            // A `change_cipher_spec` may precede it (RFC 8446 appendix D.4).
            let is_handshake = ahead.first() == Some(&(ContentType::Handshake as u8));
            retry_requested && !running.has_second_hello && is_handshake
        })
    }

    /// The length of the first record in `ahead`, if it is complete.
    fn complete_record_bytes(
        &self,
        ahead: &[u8],
        wire: &mut Vec<u8>,
    ) -> Result<Option<usize>, TlsError> {
        let is_first = self.running.is_none();
        let body_bytes_max = if is_first {
            RECORD_PLAIN_MAX
        } else {
            RECORD_BODY_MAX
        };
        complete_record_bytes(ahead, body_bytes_max).inspect_err(|_| {
            // A later alert would have to be encrypted with keys that only rustls has.
            if is_first {
                wire.extend(plain_alert(AlertDescription::RecordOverflow));
            }
        })
    }

    /// Whether the messages after the hello need public-key operations: a TLS 1.2 key exchange or client
    /// authentication.
    fn is_next_flight_expensive(&self) -> bool {
        self.running.as_ref().is_some_and(|running| {
            let is_tls12 = running.connection.protocol_version() == Some(ProtocolVersion::TLSv1_2);
            let is_resumed = running.connection.handshake_kind() == Some(HandshakeKind::Resumed);
            !is_resumed && (is_tls12 || self.shared.asks_for_certificates())
        })
    }

    /// Runs rustls on the records passed to it. Returns whether the handshake is complete.
    fn process(&mut self, wire: &mut Vec<u8>) -> Result<bool, TlsError> {
        let running = self.running.get_or_insert_with(|| {
            let (connection, hooks, limit) = self.shared.begin(&self.incoming[..self.fed]);
            Box::new(Running {
                connection,
                hooks,
                limit,
                has_second_hello: false,
            })
        });
        let start = wire.len();
        loop {
            let fed = &mut self.incoming[..self.fed];
            let UnbufferedStatus { discard, state } = running.connection.process_tls_records(fed);
            let is_complete = match state {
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
                    // No data can arrive here: early data is not offered, and records are passed one at a time.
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
            self.fed -= discard;
            if let Some(is_complete) = is_complete {
                running.limit.reframe(wire, start);
                return Ok(is_complete);
            }
        }
    }

    /// Extracts the keys and the peer's identity from rustls.
    fn finish(&mut self, wire: &mut Vec<u8>) -> Result<Step, TlsError> {
        let running = self
            .running
            .take()
            .expect("a completed handshake has a rustls connection");
        let Running {
            connection,
            hooks,
            limit,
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
        // The client certificate may have expired since the ticket was issued.
        let stale = resumed
            .then(|| self.shared.verify_resumed(chain).err())
            .flatten();
        let peer = Peer {
            version,
            suite,
            server_name: hooks.server_name(),
            protocol: connection
                .alpn_protocol()
                .map(|protocol| String::from_utf8_lossy(protocol).into()),
            resumed,
            identity: None,
            certificate: chain
                .split_first()
                .map(|(own, issuers)| ClientCertificate::new(own, issuers)),
        };
        let (secrets, _) = connection.dangerous_into_kernel_connection()?;
        let (client, server) = (hooks.client_secret(), hooks.server_secret());
        if is_sm {
            let (client, server) = client.zip(server).ok_or_else(unsupported)?;
            let receive = SmDirection::from_secret(&client, secrets.rx.0);
            let send = SmDirection::from_secret(&server, secrets.tx.0);
            return self
                .establish((receive, send), limit, peer, stale, wire)
                .map(Step::SmDone);
        }
        let receive = Direction::from_rustls(version, secrets.rx, client);
        let send = Direction::from_rustls(version, secrets.tx, server);
        let directions = receive.zip(send).ok_or_else(unsupported)?;
        self.establish(directions, limit, peer, stale, wire)
            .map(Step::Done)
    }

    /// Starts the record layer, unless the certificate in a client's ticket has become `stale`.
    fn establish<D: Protection>(
        &mut self,
        (receive, send): (D, D),
        limit: RecordLimit,
        peer: Peer,
        stale: Option<rustls::Error>,
        wire: &mut Vec<u8>,
    ) -> Result<Box<Established<D>>, TlsError> {
        let mut traffic = Box::new(Traffic::new(receive, send));
        traffic.limit_records(limit);
        if let Some(error) = stale {
            traffic.abort(AlertDescription::CertificateExpired, wire);
            return Err(error.into());
        }
        Ok(Box::new(Established {
            traffic,
            peer,
            rest: self.incoming.split_off(self.fed),
        }))
    }
}

impl Running {
    /// Appends the alerts that rustls has for the client.
    fn alert(&mut self, wire: &mut Vec<u8>) {
        // Stop as soon as nothing is queued: another call would process the rejected input again.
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
    // Encoding into an empty buffer yields the required size.
    if let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) {
        wire.resize(start + size.required_size, 0);
        data.encode(&mut wire[start..])
            .expect("the buffer has the required size");
    }
}

/// The length of the first record in `bytes`, if it is complete. Input that is not TLS counts as complete, so that the
/// library rejects it at once.
pub(crate) fn complete_record_bytes(
    bytes: &[u8],
    body_bytes_max: usize,
) -> Result<Option<usize>, TlsError> {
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
