//! The state machine of TLCP handshake messages, GB/T 38636 section 6.4.4.

use gmcrypto_core::sm2::{self, DEFAULT_SIGNER_ID, Sm2PrivateKey, Sm2PublicKey};
use gmcrypto_core::sm3;
use gmcrypto_core::tlcp::key_schedule::{TlcpRole, derive_master_secret, finished_verify_data};
use gmcrypto_core::tlcp::record::TLCP_RECORD_VERSION;
use rustls::crypto::SecureRandom;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{AlertDescription, CertificateError, KeyLog};
use subtle::ConstantTimeEq;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::pkix::BasicConstraints;
use zeroize::Zeroizing;

use super::messages::{
    self, CERTIFICATE, CERTIFICATE_REQUEST, CERTIFICATE_VERIFY, CLIENT_HELLO, CLIENT_KEY_EXCHANGE,
    ClientHello, FINISHED, SERVER_HELLO, SERVER_HELLO_DONE, SERVER_KEY_EXCHANGE, sole_vector,
    vector,
};
use super::{CHANGE_CIPHER_SPEC, Environment, MESSAGE_HEADER_BYTES, TlcpServer, secret};
use crate::direction::ContentType;
use crate::error::refused;
use crate::fatal::{FatalError, protocol_error};
use crate::protection::Protection;
use crate::sm::direction::{SmDirection, header};
use crate::sm::keys::{Random, Role, ephemeral_key};
use crate::sm::suites::TlcpSuite;
use crate::sm::verifier::BAD_SIGNATURE;
use crate::x509::Fields;
use crate::{ClientCertificate, Peer, TlsError, TlsVersion};

/// A handshake whose hello has been answered.
pub(super) struct Negotiation {
    /// The only message type that may come next.
    expected: u8,
    suite: &'static TlcpSuite,
    /// The client's, then the server's.
    randoms: [[u8; 32]; 2],
    /// All messages so far.
    transcript: Vec<u8>,
    /// For ECDHE, until the key exchange.
    ephemeral: Option<Sm2PrivateKey>,
    client: Option<ClientKeys>,
    /// Zero until the key exchange.
    master: Zeroizing<[u8; 48]>,
    server_name: Option<Box<str>>,
    protocol: Option<Box<str>>,
}

/// The client's certificate and public keys.
struct ClientKeys {
    certificate: ClientCertificate,
    /// Whether the certificates were verified against a CA. ECDHE needs the keys even if the
    /// listener verifies nothing.
    is_verified: bool,
    signing: Sm2PublicKey,
    encryption: Option<Sm2PublicKey>,
}

impl Negotiation {
    /// Answers the `ClientHello` in `message`.
    pub(super) fn begin(
        server: &TlcpServer,
        message: &[u8],
        random: &dyn SecureRandom,
        wire: &mut Vec<u8>,
    ) -> Result<Self, FatalError> {
        let hello = ClientHello::decode(body(message, CLIENT_HELLO)?);
        let hello = hello.ok_or_else(|| malformed("ClientHello"))?;
        let extensions = hello.extensions().ok_or_else(|| malformed("ClientHello"))?;
        let suite = choose_suite(server, &hello)?;
        let mut protocols = server.protocols.iter().map(String::as_str);
        let protocol = protocols.find(|own| extensions.protocols.contains(&own.as_bytes()));
        if protocol.is_none() && !extensions.protocols.is_empty() && !server.protocols.is_empty() {
            let alert = AlertDescription::NoApplicationProtocol;
            return Err(mismatch(alert, "no ALPN protocol"));
        }
        let mut randoms = [hello.random, [0; 32]];
        random.fill(&mut randoms[1]).map_err(no_randomness)?;
        let ephemeral = suite.is_ephemeral.then(|| ephemeral_key(random));
        let ephemeral = ephemeral.transpose().map_err(no_randomness)?;
        let key_exchange = server_key_exchange(server, &randoms, ephemeral.as_ref(), random)?;

        let mut transcript = message.to_vec();
        let mut send = |kind, body: &[u8]| {
            let message = messages::message(kind, body);
            messages::write_records(&message, wire);
            transcript.extend(message);
        };
        let is_secure = extensions.has_renegotiation_info;
        let answer = messages::server_hello(&randoms[1], suite.id, protocol, is_secure);
        send(SERVER_HELLO, &answer);
        send(CERTIFICATE, &vector::<3>(&server.certificates.concat()));
        send(SERVER_KEY_EXCHANGE, &key_exchange);
        let mut expected = CLIENT_KEY_EXCHANGE;
        if suite.is_ephemeral || server.verifier.is_some() {
            let request = messages::certificate_request(&server.authorities);
            send(CERTIFICATE_REQUEST, &request);
            expected = CERTIFICATE;
        }
        send(SERVER_HELLO_DONE, &[]);
        Ok(Self {
            expected,
            suite,
            randoms,
            transcript,
            ephemeral,
            client: None,
            master: Zeroizing::new([0; 48]),
            server_name: extensions.server_name.map(Into::into),
            protocol: protocol.map(Into::into),
        })
    }

    /// Handles a message between the hello and `ChangeCipherSpec`.
    pub(super) fn handle_message(
        &mut self,
        server: &TlcpServer,
        message: &[u8],
        (now, random): Environment<'_>,
    ) -> Result<(), FatalError> {
        let body = body(message, self.expected)?;
        self.expected = match self.expected {
            CERTIFICATE => {
                self.handle_certificates(server, body, now)?;
                CLIENT_KEY_EXCHANGE
            }
            CLIENT_KEY_EXCHANGE => {
                self.handle_key_exchange(server, body, random)?;
                self.client
                    .as_ref()
                    .map_or(FINISHED, |_| CERTIFICATE_VERIFY)
            }
            CERTIFICATE_VERIFY => {
                self.handle_signature(server, body)?;
                FINISHED
            }
            _ => return Err(unexpected()),
        };
        self.transcript.extend_from_slice(message);
        Ok(())
    }

    /// The keys for what follows the client's `ChangeCipherSpec`, if only `Finished` is missing.
    pub(super) fn client_keys(&self) -> Result<SmDirection, FatalError> {
        let is_due = self.expected == FINISHED;
        let keys = is_due.then(|| self.keys(TlcpRole::Client));
        keys.ok_or_else(unexpected)
    }

    /// Verifies the client's `Finished`, which came encrypted, and sends the server's.
    pub(super) fn finish(
        &mut self,
        message: &[u8],
        wire: &mut Vec<u8>,
    ) -> Result<(SmDirection, Peer), FatalError> {
        let (received, expected) = (body(message, FINISHED)?, self.verify_data(TlcpRole::Client));
        if received.len() != expected.len() {
            return Err(malformed("Finished"));
        }
        if !bool::from(expected.ct_eq(received)) {
            let reason = "Finished does not match the handshake";
            return Err(protocol_error(AlertDescription::DecryptError, reason));
        }
        self.transcript.extend_from_slice(message);
        wire.extend(header(CHANGE_CIPHER_SPEC, TLCP_RECORD_VERSION, 1));
        wire.push(1);
        let mut send = self.keys(TlcpRole::Server);
        let finished = messages::message(FINISHED, &self.verify_data(TlcpRole::Server));
        let (head, tail) = (send.head_bytes(), send.tail_bytes(finished.len()));
        let mut record = [&vec![0; head][..], &finished, &vec![0; tail]].concat();
        send.seal(&(), ContentType::Handshake, &mut record, finished.len());
        wire.extend(record);
        let client = self.client.take().filter(|client| client.is_verified);
        let peer = Peer {
            version: TlsVersion::Tlcp,
            suite: self.suite.name,
            server_name: self.server_name.take(),
            protocol: self.protocol.take(),
            resumed: false,
            identity: None,
            certificate: client.map(|client| client.certificate),
        };
        Ok((send, peer))
    }

    fn handle_certificates(
        &mut self,
        server: &TlcpServer,
        body: &[u8],
        now: UnixTime,
    ) -> Result<(), FatalError> {
        let chain = messages::certificates(body).ok_or_else(|| malformed("Certificate"))?;
        let verifier = server.verifier.as_ref();
        let missing = |certificate: &[u8], reason: &str| {
            if let Some(verifier) = verifier {
                verifier.0.log_refusal(certificate, reason);
            }
            Err(FatalError {
                alert: Some(AlertDescription::HandshakeFailure),
                error: TlsError::ClientCertificate(reason.to_owned()),
            })
        };
        let Some((own, others)) = chain.split_first() else {
            if self.suite.is_ephemeral || verifier.is_some_and(|it| it.0.required) {
                return missing(&[], "the client sent no certificate");
            }
            return Ok(());
        };
        let key = |certificate: &CertificateDer<'_>, role: Role| {
            let key = match verifier {
                Some(verifier) => verifier.verify(certificate, role, others, now),
                None => role
                    .public_key(certificate)
                    .map_err(|it| refused(it).into()),
            };
            key.map_err(bad_certificate)
        };
        let signing = key(own, Role::Signing)?;
        // Clients put the encryption certificate before or after the CAs.
        let encryption = others.iter().find(|certificate| !is_ca(certificate));
        let encryption = encryption.map(|it| key(it, Role::Encryption)).transpose()?;
        if encryption.is_none() && self.suite.is_ephemeral {
            return missing(own, "ECDHE needs an encryption certificate of the client");
        }
        self.client = Some(ClientKeys {
            certificate: ClientCertificate::new(own, others),
            is_verified: verifier.is_some(),
            signing,
            encryption,
        });
        Ok(())
    }

    fn handle_key_exchange(
        &mut self,
        server: &TlcpServer,
        body: &[u8],
        random: &dyn SecureRandom,
    ) -> Result<(), FatalError> {
        let malformed = || malformed("ClientKeyExchange");
        let premaster = if let Some(ephemeral) = self.ephemeral.take() {
            let point = secret::client_point(body).ok_or_else(malformed)?;
            let peer = self.client.as_ref().and_then(|client| client.encryption);
            let own = (&server.encryption_key, &ephemeral);
            let agreed = peer.and_then(|peer| secret::agree(own, (&peer, &point)));
            let reason = "the client's ephemeral key is invalid";
            agreed.ok_or_else(|| protocol_error(AlertDescription::IllegalParameter, reason))?
        } else {
            let ciphertext = sole_vector::<2>(body).ok_or_else(malformed)?;
            secret::decrypt(&server.encryption_key, ciphertext, random).map_err(no_randomness)?
        };
        let [client_random, server_random] = &self.randoms;
        derive_master_secret(&premaster, client_random, server_random, &mut self.master);
        if let Some(log) = &server.log {
            log.log("CLIENT_RANDOM", client_random, &*self.master);
        }
        Ok(())
    }

    fn handle_signature(&self, server: &TlcpServer, body: &[u8]) -> Result<(), FatalError> {
        let signature = sole_vector::<2>(body).ok_or_else(|| malformed("CertificateVerify"))?;
        let client = self.client.as_ref().ok_or_else(unexpected)?;
        let signs =
            |text: &[u8]| sm2::verify_with_id(&client.signing, DEFAULT_SIGNER_ID, text, signature);
        // The standard signs the hash of the messages; some clients sign the messages.
        if signs(&sm3::hash(&self.transcript)) || signs(&self.transcript) {
            return Ok(());
        }
        if let Some(verifier) = &server.verifier {
            let certificate = client.certificate.der();
            verifier.0.log_refusal(certificate, BAD_SIGNATURE);
        }
        Err(FatalError {
            alert: Some(AlertDescription::DecryptError),
            error: TlsError::ClientCertificate(BAD_SIGNATURE.to_owned()),
        })
    }

    fn keys(&self, sender: TlcpRole) -> SmDirection {
        SmDirection::from_master(sender, self.suite.is_gcm, &self.master, &self.randoms)
    }

    fn verify_data(&self, sender: TlcpRole) -> [u8; 12] {
        let mut data = [0; 12];
        finished_verify_data(
            &self.master,
            sender,
            &sm3::hash(&self.transcript),
            &mut data,
        );
        data
    }
}

fn choose_suite(
    server: &TlcpServer,
    hello: &ClientHello<'_>,
) -> Result<&'static TlcpSuite, FatalError> {
    if hello.version != TLCP_RECORD_VERSION {
        let alert = AlertDescription::ProtocolVersion;
        return Err(mismatch(alert, "no TLCP version"));
    }
    if !hello.compressions.contains(&0) {
        let reason = "the client insists on compression";
        return Err(protocol_error(AlertDescription::IllegalParameter, reason));
    }
    let mut suites = server.suites.iter().copied();
    let suite = suites.find(|suite| hello.suites().any(|offered| offered == suite.id));
    suite.ok_or_else(|| mismatch(AlertDescription::HandshakeFailure, "no TLCP cipher suite"))
}

/// The body of `ServerKeyExchange`: it signs the ephemeral key, or else the encryption certificate.
fn server_key_exchange(
    server: &TlcpServer,
    randoms: &[[u8; 32]; 2],
    ephemeral: Option<&Sm2PrivateKey>,
    random: &dyn SecureRandom,
) -> Result<Vec<u8>, FatalError> {
    let parameters = ephemeral.map(secret::parameters);
    let signed = parameters.as_ref().unwrap_or(&server.certificates[1]);
    let signed = [randoms.as_flattened(), signed].concat();
    let (key, random) = (&server.signing_key, &mut Random(random));
    let signature = sm2::sign_with_id(key, DEFAULT_SIGNER_ID, &signed, random);
    let signature = vector::<2>(&signature.map_err(no_randomness)?);
    Ok([parameters.unwrap_or_default(), signature].concat())
}

fn is_ca(certificate: &[u8]) -> bool {
    let fields = Fields::of(certificate);
    let found = fields.and_then(|fields| fields.extension(BasicConstraints::OID));
    matches!(found, Ok(Some(BasicConstraints { ca: true, .. })))
}

/// The body of a whole message, if it is of this `kind`.
fn body(message: &[u8], kind: u8) -> Result<&[u8], FatalError> {
    let body = (message[0] == kind).then(|| &message[MESSAGE_HEADER_BYTES..]);
    body.ok_or_else(unexpected)
}

pub(super) fn unexpected() -> FatalError {
    let reason = "a handshake message or record is out of order";
    protocol_error(AlertDescription::UnexpectedMessage, reason)
}

fn malformed(message: &str) -> FatalError {
    let reason = format!("{message} is malformed or truncated");
    protocol_error(AlertDescription::DecodeError, &reason)
}

fn mismatch(alert: AlertDescription, reason: &str) -> FatalError {
    FatalError {
        alert: Some(alert),
        error: TlsError::Incompatible(reason.to_owned()),
    }
}

fn bad_certificate(error: rustls::Error) -> FatalError {
    let alert = if let rustls::Error::InvalidCertificate(error) = &error {
        error.clone()
    } else {
        CertificateError::BadEncoding
    };
    FatalError {
        alert: Some(alert.into()),
        error: error.into(),
    }
}

fn no_randomness<E>(_: E) -> FatalError {
    let reason = "the system has no random numbers";
    protocol_error(AlertDescription::InternalError, reason)
}
