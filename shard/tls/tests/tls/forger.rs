//! A client with an independent record layer, written from the RFCs, that can also build invalid records.

use ring::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use rustls::ConnectionTrafficSecrets;
use shard_tls::{Progress, TlsConnection, TlsError};

use crate::client::Pair;

pub(crate) const ALERT: u8 = 21;
pub(crate) const HANDSHAKE: u8 = 22;
pub(crate) const APPLICATION_DATA: u8 = 23;

/// A server connection and its client's traffic keys.
pub(crate) struct Forger {
    pub(crate) server: TlsConnection,
    tls13: bool,
    /// The client's send keys; `open` has its receive keys.
    seal: Keys,
    open: Keys,
}

struct Keys {
    key: LessSafeKey,
    iv: [u8; 12],
    sequence: u64,
    is_gcm: bool,
}

/// The server's result, the plaintext that it read, and the records that it sent with their content types.
pub(crate) type Outcome = (Result<Progress, TlsError>, Vec<u8>, Vec<(u8, Vec<u8>)>);

impl Forger {
    /// Takes the place of the client in `pair`.
    pub(crate) fn new(pair: Pair) -> Self {
        let tls13 = pair.client.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_3);
        let secrets = pair.client.dangerous_extract_secrets().unwrap();
        Self {
            server: pair.server,
            tls13,
            seal: Keys::new(secrets.tx),
            open: Keys::new(secrets.rx),
        }
    }

    /// Builds a well-formed record.
    pub(crate) fn record(&mut self, content: u8, text: &[u8]) -> Vec<u8> {
        self.padded(content, text, 0)
    }

    /// Builds a record with `zeros` bytes of padding in TLS 1.3, and none in TLS 1.2.
    pub(crate) fn padded(&mut self, content: u8, text: &[u8], zeros: usize) -> Vec<u8> {
        if !self.tls13 {
            return self.seal(content, text);
        }
        self.seal(
            APPLICATION_DATA,
            &[text, &[content], &vec![0; zeros]].concat(),
        )
    }

    /// Encrypts exactly `inner` under the outer content type `outer`.
    pub(crate) fn seal(&mut self, outer: u8, inner: &[u8]) -> Vec<u8> {
        let nonce = self.seal.next_nonce();
        let explicit = self.explicit(&self.seal);
        let length = explicit + inner.len() + 16;
        let head = |length: usize| {
            let length = u16::try_from(length).unwrap().to_be_bytes();
            [&[outer, 3, 3][..], &length].concat()
        };
        let additional = if self.tls13 {
            head(length)
        } else {
            [&self.seal.sequence.to_be_bytes()[..], &head(inner.len())].concat()
        };
        let mut sealed = inner.to_vec();
        self.seal
            .key
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(additional),
                &mut sealed,
            )
            .unwrap();
        self.seal.sequence += 1;
        [&head(length)[..], &nonce[12 - explicit..], &sealed].concat()
    }

    /// Gives `bytes` to the server.
    pub(crate) fn feed_server(&mut self, bytes: &[u8]) -> Outcome {
        let (mut plain, mut wire) = (Vec::new(), Vec::new());
        let progress = self.server.receive(bytes, &mut plain, &mut wire);
        (progress, plain, self.read(&wire))
    }

    /// Decrypts the server's records with the initial traffic keys.
    pub(crate) fn read(&mut self, mut wire: &[u8]) -> Vec<(u8, Vec<u8>)> {
        let mut read = Vec::new();
        while let [outer, 3, 3, high, low, rest @ ..] = wire {
            let (body, rest) = rest.split_at(usize::from(u16::from_be_bytes([*high, *low])));
            let mut nonce = self.open.next_nonce();
            let (explicit, sealed) = body.split_at(self.explicit(&self.open));
            nonce[12 - explicit.len()..].copy_from_slice(explicit);
            let additional = if self.tls13 {
                wire[..5].to_vec()
            } else {
                let length = u16::try_from(sealed.len() - 16).unwrap().to_be_bytes();
                let sequence = self.open.sequence.to_be_bytes();
                [&sequence[..], &[*outer, 3, 3], &length].concat()
            };
            let mut text = sealed.to_vec();
            self.open
                .key
                .open_in_place(
                    Nonce::assume_unique_for_key(nonce),
                    Aad::from(additional),
                    &mut text,
                )
                .unwrap();
            self.open.sequence += 1;
            text.truncate(text.len() - 16);
            let content = if self.tls13 {
                text.pop().unwrap()
            } else {
                *outer
            };
            read.push((content, text));
            wire = rest;
        }
        read
    }

    /// Size of the explicit nonce (RFC 5288).
    fn explicit(&self, keys: &Keys) -> usize {
        if keys.is_gcm && !self.tls13 { 8 } else { 0 }
    }
}

impl Keys {
    fn new((sequence, secrets): (u64, ConnectionTrafficSecrets)) -> Self {
        let (algorithm, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                (&aead::CHACHA20_POLY1305, key, iv)
            }
            _ => panic!("unsupported cipher suite"),
        };
        Self {
            key: LessSafeKey::new(UnboundKey::new(algorithm, key.as_ref()).unwrap()),
            iv: iv.as_ref().try_into().unwrap(),
            sequence,
            is_gcm: algorithm != &aead::CHACHA20_POLY1305,
        }
    }

    fn next_nonce(&self) -> [u8; 12] {
        let mut nonce = self.iv;
        for (byte, sequence_byte) in nonce[4..].iter_mut().zip(self.sequence.to_be_bytes()) {
            *byte ^= sequence_byte;
        }
        nonce
    }
}
