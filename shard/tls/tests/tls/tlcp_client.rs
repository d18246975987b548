//! A TLCP client in memory, whose messages a test can change.

use gmcrypto_core::sm2::key_exchange::{Sm2KxEphemeralPoint, Sm2KxResponder};
use gmcrypto_core::sm2::{self, DEFAULT_SIGNER_ID as ID, Sm2PrivateKey, Sm2PublicKey};
use gmcrypto_core::sm3;
use gmcrypto_core::tlcp::key_schedule::{
    TlcpRole, derive_key_block, derive_master_secret, finished_verify_data,
};
use gmcrypto_core::tlcp::record::{
    RecordKeysCbc, RecordKeysGcm, deprotect_cbc, deprotect_gcm, protect_cbc, protect_gcm,
};
use shard_tls::{Progress, TlsAcceptor, TlsConnection, TlsError};

use crate::sm_authority::{Random, SmIdentity};

pub(crate) const ECC_GCM: u16 = 0xE053;
pub(crate) const ECC_CBC: u16 = 0xE013;
pub(crate) const ECDHE_GCM: u16 = 0xE051;
pub(crate) const ECDHE_CBC: u16 = 0xE011;
pub(crate) const SUITES: [u16; 4] = [ECC_GCM, ECC_CBC, ECDHE_GCM, ECDHE_CBC];

pub(crate) const CLIENT_HELLO: u8 = 1;
pub(crate) const CERTIFICATE: u8 = 11;
pub(crate) const CERTIFICATE_VERIFY: u8 = 15;
pub(crate) const CLIENT_KEY_EXCHANGE: u8 = 16;
pub(crate) const FINISHED: u8 = 20;

const VERSION: [u8; 2] = [1, 1];
const CLIENT_RANDOM: [u8; 32] = [7; 32];

/// Changes the body of the message of a type, before it enters the transcript.
pub(crate) type Edit<'a> = &'a dyn Fn(u8, &mut Vec<u8>);

/// A client and its server.
pub(crate) struct Tlcp {
    pub(crate) server: TlsConnection,
    /// What the server has sent and the client has not read.
    pub(crate) wire: Vec<u8>,
    /// What the server has read.
    pub(crate) plain: Vec<u8>,
    /// Maximum number of bytes passed to the server per call.
    pub(crate) chunk_bytes: usize,
    /// The certificates that the client sends.
    pub(crate) chain: Vec<Vec<u8>>,
    keys: Vec<Sm2PrivateKey>,
    suite: u16,
    pub(crate) transcript: Vec<u8>,
    pub(crate) master: [u8; 48],
    block: [u8; 128],
    sent: u64,
    received: u64,
}

impl Tlcp {
    /// A client with no certificate, one for signing, or a pair.
    pub(crate) fn new(acceptor: &TlsAcceptor, suite: u16, identities: &[SmIdentity]) -> Self {
        Self {
            server: acceptor.accept(),
            wire: Vec::new(),
            plain: Vec::new(),
            chunk_bytes: usize::MAX,
            chain: identities.iter().map(|it| it.der.clone()).collect(),
            keys: identities.iter().map(|it| it.key.clone()).collect(),
            suite,
            transcript: Vec::new(),
            master: [0; 48],
            block: [0; 128],
            sent: 0,
            received: 0,
        }
    }

    pub(crate) fn open(acceptor: &TlsAcceptor, suite: u16, identities: &[SmIdentity]) -> Self {
        let mut client = Self::new(acceptor, suite, identities);
        client.handshake(&|_, _| {}).unwrap();
        client
    }

    pub(crate) fn handshake(&mut self, edit: Edit<'_>) -> Result<(), TlsError> {
        let hello = self.hello(edit);
        self.deliver(&hello)?;
        let flight = self.second_flight(edit).concat();
        assert_eq!(self.deliver(&flight)?, Progress::Established);
        self.check_finished();
        Ok(())
    }

    /// Gives `bytes` to the server, and lets it work at once.
    pub(crate) fn deliver(&mut self, bytes: &[u8]) -> Result<Progress, TlsError> {
        let mut progress = Progress::Handshaking;
        for piece in bytes.chunks(self.chunk_bytes) {
            progress = self
                .server
                .receive(piece, &mut self.plain, &mut self.wire)?;
            if progress == Progress::HelloWaiting {
                progress = self.server.answer_hello(&mut self.plain, &mut self.wire)?;
            }
        }
        Ok(progress)
    }

    /// The record with the `ClientHello`.
    pub(crate) fn hello(&mut self, edit: Edit<'_>) -> Vec<u8> {
        let suites = vector(2, &self.suite.to_be_bytes());
        let body = [&VERSION[..], &CLIENT_RANDOM, &[0], &suites, &[1, 0]].concat();
        record(22, &self.message(CLIENT_HELLO, body, edit))
    }

    /// Reads the server's answer to the hello, and returns the records up to `Finished`.
    pub(crate) fn second_flight(&mut self, edit: Edit<'_>) -> Vec<Vec<u8>> {
        let answer: Vec<_> = self.take_records().into_iter().map(|it| it.1).collect();
        self.transcript.extend(answer.concat());
        let server_random: [u8; 32] = answer[0][6..38].try_into().unwrap();
        let (premaster, exchange) = self.key_exchange(&answer[1], &answer[2][4..]);
        derive_master_secret(&premaster, &CLIENT_RANDOM, &server_random, &mut self.master);
        derive_key_block(
            &self.master,
            &CLIENT_RANDOM,
            &server_random,
            &mut self.block,
        );
        let (is_asked, mut messages) = (answer[3][0] == 13, Vec::new());
        if is_asked {
            let list: Vec<_> = self.chain.iter().flat_map(|der| vector(3, der)).collect();
            messages.push(self.message(CERTIFICATE, vector(3, &list), edit));
        }
        messages.push(self.message(CLIENT_KEY_EXCHANGE, exchange, edit));
        if let (true, Some(key)) = (is_asked, self.keys.first()) {
            let signature = sm2::sign_with_id(key, ID, &sm3::hash(&self.transcript), &mut Random);
            let body = vector(2, &signature.unwrap());
            messages.push(self.message(CERTIFICATE_VERIFY, body, edit));
        }
        let finished = self.message(FINISHED, self.verify_data(TlcpRole::Client), edit);
        let records = messages.iter().map(|message| record(22, message));
        let last = [record(20, &[1]), self.seal(22, &finished)];
        records.chain(last).collect()
    }

    /// Reads and checks the server's `ChangeCipherSpec` and `Finished`.
    pub(crate) fn check_finished(&mut self) {
        let rest = self.wire.split_off(6);
        assert_eq!(std::mem::replace(&mut self.wire, rest), record(20, &[1]));
        let expected = [vec![FINISHED, 0, 0, 12], self.verify_data(TlcpRole::Server)].concat();
        assert_eq!(self.read(), [(22, expected)]);
    }

    /// The next encrypted record.
    pub(crate) fn seal(&mut self, content: u8, text: &[u8]) -> Vec<u8> {
        let body = if self.is_gcm() {
            let keys = RecordKeysGcm::client_half(self.block.first_chunk().unwrap());
            protect_gcm(&keys, self.sent, content, VERSION, text)
        } else {
            let keys = RecordKeysCbc::client_half(&self.block);
            protect_cbc(&keys, self.sent, content, VERSION, text, &mut Random)
        };
        self.sent += 1;
        record(content, &body.unwrap())
    }

    /// Decrypts what the server has sent: the content type and the plaintext of each record.
    pub(crate) fn read(&mut self) -> Vec<(u8, Vec<u8>)> {
        let mut records = self.take_records();
        for (content, body) in &mut records {
            let text = if self.is_gcm() {
                let keys = RecordKeysGcm::server_half(self.block.first_chunk().unwrap());
                deprotect_gcm(&keys, self.received, *content, VERSION, body)
            } else {
                let keys = RecordKeysCbc::server_half(&self.block);
                deprotect_cbc(&keys, self.received, *content, VERSION, body)
            };
            *body = text.unwrap();
            self.received += 1;
        }
        records
    }

    /// The description of the unencrypted fatal alert that the server has sent last.
    pub(crate) fn alert(&self) -> Option<u8> {
        let [21, 1, 1, 0, 2, 2, description] = *self.wire.last_chunk()? else {
            return None;
        };
        Some(description)
    }

    pub(crate) fn take_records(&mut self) -> Vec<(u8, Vec<u8>)> {
        let mut records = Vec::new();
        while let [content, major, minor, high, low, ..] = self.wire[..] {
            assert_eq!([major, minor], VERSION);
            let size = 5 + usize::from(u16::from_be_bytes([high, low]));
            records.push((content, self.wire.drain(..size).skip(5).collect()));
        }
        records
    }

    /// The premaster secret and the body of `ClientKeyExchange`.
    fn key_exchange(&self, certificates: &[u8], parameters: &[u8]) -> ([u8; 48], Vec<u8>) {
        // Each key follows the identifier of its curve; the second is for encryption.
        let mut keys = certificates.windows(70).filter_map(|window| {
            Sm2PublicKey::from_sec1_bytes(window.strip_prefix(b"\x82\x2d\x03\x42\x00")?)
        });
        let server_key = keys.next_back().unwrap();
        let (ECDHE_GCM | ECDHE_CBC, [3, 0, 41, 65, point @ ..]) = (self.suite, parameters) else {
            let ciphertext = sm2::encrypt(&server_key, &[1; 48], &mut Random).unwrap();
            return ([1; 48], vector(2, &ciphertext));
        };
        let stand_in = Sm2PrivateKey::from_bytes_be(&[1; 32]).unwrap();
        let own = self.keys.get(1).unwrap_or(&stand_in);
        let point = Sm2KxEphemeralPoint::from_bytes(point.first_chunk().unwrap());
        let responder = Sm2KxResponder::new(own, &server_key, ID, ID, 48).unwrap();
        let agreed = responder.respond_without_key_confirmation(&point, &mut Random);
        let (point, secret) = agreed.unwrap();
        let parameters = [&[3, 0, 41, 65][..], &point.to_bytes()].concat();
        (
            secret.as_bytes().try_into().unwrap(),
            vector(2, &parameters),
        )
    }

    fn message(&mut self, kind: u8, mut body: Vec<u8>, edit: Edit<'_>) -> Vec<u8> {
        edit(kind, &mut body);
        let message = [vec![kind], vector(3, &body)].concat();
        self.transcript.extend(&message);
        message
    }

    fn verify_data(&self, role: TlcpRole) -> Vec<u8> {
        let mut data = [0; 12];
        finished_verify_data(&self.master, role, &sm3::hash(&self.transcript), &mut data);
        data.to_vec()
    }

    const fn is_gcm(&self) -> bool {
        matches!(self.suite, ECC_GCM | ECDHE_GCM)
    }
}

pub(crate) fn record(content: u8, body: &[u8]) -> Vec<u8> {
    [vec![content, 1, 1], vector(2, body)].concat()
}

/// `content` after its length in `bytes` bytes.
pub(crate) fn vector(bytes: usize, content: &[u8]) -> Vec<u8> {
    [&(content.len() as u64).to_be_bytes()[8 - bytes..], content].concat()
}
