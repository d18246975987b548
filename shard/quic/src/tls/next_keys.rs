//! Lazy derivation of the keys for the next key update, which an idle connection never needs.

use std::sync::{Arc, OnceLock};

use bytes::BytesMut;
use quinn_proto::crypto::{CryptoError, KeyPair, PacketKey};
use rustls::quic::{self, Secrets};

/// The secrets of the next key phase. The keys are four times as large, and are derived on first
/// use.
///
/// That delays one packet by a few microseconds, which reveals only that a key update occurred
/// (allowed by RFC 9001 section 6.3).
pub(super) struct NextKeys {
    secrets: Secrets,
    limits: Limits,
    derived: OnceLock<KeyPair<Box<dyn PacketKey>>>,
}

/// AEAD parameters shared by all keys of a cipher suite.
#[derive(Clone, Copy)]
struct Limits {
    tag_bytes: usize,
    confidentiality: u64,
    integrity: u64,
}

impl NextKeys {
    /// Stores `secrets`, which must be for the same cipher suite as `current`.
    pub(super) fn new(secrets: Secrets, current: &dyn quic::PacketKey) -> Self {
        let limits = Limits {
            tag_bytes: current.tag_len(),
            confidentiality: current.confidentiality_limit(),
            integrity: current.integrity_limit(),
        };
        Self {
            secrets,
            limits,
            derived: OnceLock::new(),
        }
    }

    /// Advances to the following key phase.
    pub(super) fn following(&self) -> Self {
        let mut secrets = self.secrets.clone();
        // Advancing the secrets also derives keys. Key updates are rare, so the waste is
        // acceptable.
        drop(secrets.next_packet_keys());
        Self {
            secrets,
            limits: self.limits,
            derived: OnceLock::new(),
        }
    }

    /// Returns lazy local and remote keys for `quinn-proto`.
    pub(super) fn pair(self: &Arc<Self>) -> KeyPair<Box<dyn PacketKey>> {
        KeyPair {
            local: Box::new(NextKey::Local(Arc::clone(self))),
            remote: Box::new(NextKey::Remote(Arc::clone(self))),
        }
    }

    fn derived(&self) -> &KeyPair<Box<dyn PacketKey>> {
        self.derived.get_or_init(|| {
            let keys = self.secrets.clone().next_packet_keys();
            KeyPair {
                local: Box::new(keys.local),
                remote: Box::new(keys.remote),
            }
        })
    }
}

/// The lazy key for one direction.
enum NextKey {
    Local(Arc<NextKeys>),
    Remote(Arc<NextKeys>),
}

impl NextKey {
    fn limits(&self) -> Limits {
        let (Self::Local(keys) | Self::Remote(keys)) = self;
        keys.limits
    }

    fn key(&self) -> &dyn PacketKey {
        match self {
            Self::Local(keys) => &*keys.derived().local,
            Self::Remote(keys) => &*keys.derived().remote,
        }
    }
}

impl PacketKey for NextKey {
    fn encrypt(&self, packet: u64, buffer: &mut [u8], header_length: usize) {
        self.key().encrypt(packet, buffer, header_length);
    }

    fn decrypt(
        &self,
        packet: u64,
        header: &[u8],
        payload: &mut BytesMut,
    ) -> Result<(), CryptoError> {
        self.key().decrypt(packet, header, payload)
    }

    fn tag_len(&self) -> usize {
        self.limits().tag_bytes
    }

    fn confidentiality_limit(&self) -> u64 {
        self.limits().confidentiality
    }

    fn integrity_limit(&self) -> u64 {
        self.limits().integrity
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use quinn_proto::Side;
    use quinn_proto::crypto::{ClientConfig, Keys, ServerConfig, Session};
    use quinn_proto::transport_parameters::TransportParameters;
    use rustls::pki_types::PrivateKeyDer;

    use super::super::{ClientTls, ServerTls, version::VERSION_1};
    use super::*;

    /// Runs a handshake, and returns the client and server sessions with their 1-RTT keys.
    fn established() -> [(Box<dyn Session>, Keys); 2] {
        #[expect(deprecated, reason = "the test needs no post-quantum key exchange")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let made = rcgen::generate_simple_self_signed(vec!["broker.example".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let server = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key)
            .unwrap();
        let client = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let parameters = TransportParameters::read(Side::Client, &mut &[][..]).unwrap();
        let client = Arc::new(ClientTls::new(&client).unwrap());
        let client = client.start_session(VERSION_1, "broker.example", &parameters);
        let server = Arc::new(ServerTls::new(&server, false).unwrap());
        let server = server.start_session(VERSION_1, &parameters);
        let mut sides = [(client.unwrap(), None), (server, None)];
        let mut messages = [const { VecDeque::new() }; 2];
        loop {
            for ((session, keys), outgoing) in sides.iter_mut().zip(&mut messages) {
                drain_handshake(&mut **session, keys, outgoing);
            }
            let [from_client, from_server] = &mut messages;
            let (to, message) = match (from_client.pop_front(), from_server.pop_front()) {
                (Some(message), None) => (1, message),
                (None, Some(message)) => (0, message),
                (None, None) => return sides.map(|(session, keys)| (session, keys.unwrap())),
                (Some(_), Some(_)) => unreachable!("they take turns"),
            };
            sides[to].0.read_handshake(&message).unwrap();
        }
    }

    /// Appends the session's pending handshake messages to `outgoing`, and stores its newest keys.
    fn drain_handshake(
        session: &mut dyn Session,
        keys: &mut Option<Keys>,
        outgoing: &mut VecDeque<Vec<u8>>,
    ) {
        let mut bytes = Vec::new();
        while let Some(change) = session.write_handshake(&mut bytes) {
            *keys = Some(change);
        }
        let mut rest = &bytes[..];
        while let [_, high, middle, low, ..] = *rest {
            let length = 4 + u32::from_be_bytes([0, high, middle, low]) as usize;
            outgoing.push_back(rest[..length].to_vec());
            rest = &rest[length..];
        }
    }

    #[test]
    fn keys_match_after_every_key_update() {
        let [(mut client, keys), (mut server, current)] = established();
        assert!(!client.is_handshaking() && !server.is_handshaking());
        let mut former = keys.packet;
        for update in 0..4 {
            let ours = server.next_1rtt_keys().unwrap();
            let theirs = client.next_1rtt_keys().unwrap();
            assert_eq!(ours.local.tag_len(), current.packet.local.tag_len());
            let limit = current.packet.local.confidentiality_limit();
            assert_eq!(ours.local.confidentiality_limit(), limit);
            for (from, to) in [(&ours, &theirs), (&theirs, &ours)] {
                let mut packet = [&b"header"[..], b"payload", &[0; 16]].concat();
                from.local.encrypt(update, &mut packet, 6);
                let (header, payload) = packet.split_at(6);
                assert_ne!(payload, b"payload");
                let mut opened = BytesMut::from(payload);
                to.remote.decrypt(update, header, &mut opened).unwrap();
                assert_eq!(opened, b"payload"[..]);
                let mut stale = BytesMut::from(payload);
                let result = former.remote.decrypt(update, header, &mut stale);
                assert!(result.is_err(), "update {update} changes the keys");
            }
            former = theirs;
        }
    }
}
