//! The server's side of TLS, shared by all connections of a listener.

use std::sync::Arc;

use quinn_proto::crypto::{Keys, ServerConfig, Session as QuicSession, UnsupportedVersion};
use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{ConnectionId, Side};
use rustls::CipherSuite;
use rustls::quic::{Connection, ServerConnection, Suite, Version};
use rustls::server::{ProducesTickets, ServerSessionMemoryCache};
use wire_framing::first_cipher_suite;

use super::parameters::encode;
use super::provider::aead;
use super::session::Session;
use super::version::known;
use super::{PROTOCOL, initial_suite, keys, version};
use crate::UnsuitableTls;
use crate::limits::REMEMBERED_SESSIONS_MAX;

pub(crate) struct ServerTls {
    config: Arc<rustls::ServerConfig>,
    /// The same, with suites chosen in its own order, whatever the client's is.
    own_order: Arc<rustls::ServerConfig>,
    suite: Suite,
}

/// A handshake whose client has not said anything yet.
pub(super) struct Unbegun {
    tls: Arc<ServerTls>,
    /// The server's transport parameters.
    parameters: Vec<u8>,
}

impl Unbegun {
    /// The handshake for a client whose first bytes are `hello`.
    pub(super) fn begin(&mut self, hello: &[u8], version: Version) -> Connection {
        // Who has no hardware for AES says so by what it puts first; to others the suites are alike.
        let has_aes = matches!(
            first_cipher_suite(hello).map(CipherSuite::from),
            Some(CipherSuite::TLS13_AES_128_GCM_SHA256 | CipherSuite::TLS13_AES_256_GCM_SHA384)
        );
        let config = if has_aes {
            &self.tls.own_order
        } else {
            &self.tls.config
        };
        let parameters = core::mem::take(&mut self.parameters);
        let server = ServerConnection::new(Arc::clone(config), version, parameters);
        Connection::Server(server.expect("the same configuration worked when it was taken over"))
    }
}

impl ServerTls {
    /// Takes over certificates and rules of `config`; protocol and early data are ours to say.
    pub(crate) fn new(
        config: &rustls::ServerConfig,
        early_data: bool,
    ) -> Result<Self, UnsuitableTls> {
        let suite = initial_suite(config.crypto_provider()).ok_or(UnsuitableTls)?;
        let mut config = config.clone();
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        if early_data {
            allow_early_data(&mut config);
        } else {
            config.max_early_data_size = 0;
        }
        let mut own_order = config.clone();
        own_order.ignore_client_order = true;
        let config = Arc::new(config);
        // Fails without TLS 1.3; later it can't.
        ServerConnection::new(Arc::clone(&config), Version::V1, Vec::new())
            .map_err(|_| UnsuitableTls)?;
        Ok(Self {
            config,
            own_order: Arc::new(own_order),
            suite,
        })
    }
}

/// Lets clients that come back speak at once. A recording of what they say is good for nothing: each
/// ticket is taken once, by the endpoint that gave it, which remembers them instead of sealing them.
fn allow_early_data(config: &mut rustls::ServerConfig) {
    config.max_early_data_size = u32::MAX;
    config.ticketer = Arc::new(NoSealedTickets);
    config.session_storage = ServerSessionMemoryCache::new(REMEMBERED_SESSIONS_MAX);
}

#[derive(Debug)]
struct NoSealedTickets;

impl ProducesTickets for NoSealedTickets {
    fn enabled(&self) -> bool {
        false
    }

    fn lifetime(&self) -> u32 {
        0
    }

    fn encrypt(&self, _plain: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn decrypt(&self, _cipher: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

impl ServerConfig for ServerTls {
    fn initial_keys(&self, version: u32, id: &ConnectionId) -> Result<Keys, UnsupportedVersion> {
        let version = known(version).ok_or(UnsupportedVersion)?;
        Ok(initial_keys(&self.suite, version, id, Side::Server))
    }

    fn retry_tag(&self, version: u32, original: &ConnectionId, packet: &[u8]) -> [u8; 16] {
        retry_tag(version_of(version), original, packet)
    }

    fn start_session(
        self: Arc<Self>,
        version: u32,
        parameters: &TransportParameters,
    ) -> Box<dyn QuicSession> {
        let version = version_of(version);
        let suite = self.suite;
        let unbegun = Unbegun {
            tls: self,
            parameters: encode(parameters, version),
        };
        Box::new(Session::server(unbegun, version, suite))
    }
}

fn version_of(version: u32) -> Version {
    known(version).expect("quinn-proto asks for initial keys first, and was refused")
}

pub(super) fn initial_keys(suite: &Suite, version: Version, id: &ConnectionId, side: Side) -> Keys {
    let side = match side {
        Side::Client => rustls::Side::Client,
        Side::Server => rustls::Side::Server,
    };
    keys::keys(suite.keys(id, side, version), version, false)
}

/// The integrity tag of a Retry packet (RFC 9001 section 5.8, RFC 9369 section 3.3.3), which is given
/// without it and numbered as in version 1.
pub(super) fn retry_tag(version: Version, original: &ConnectionId, packet: &[u8]) -> [u8; 16] {
    let (key, nonce) = if version::is_second(version) {
        (RETRY_KEY_2, RETRY_NONCE_2)
    } else {
        (RETRY_KEY_1, RETRY_NONCE_1)
    };
    let length = u8::try_from(original.len()).expect("ids have at most 20 bytes");
    let mut pseudo_packet = [&[length][..], original, packet].concat();
    if version::is_second(version) {
        let first = 1 + original.len();
        pseudo_packet[first] = version::renumbered(pseudo_packet[first]);
    }
    let key = aead::UnboundKey::new(&aead::AES_128_GCM, &key).expect("the key has 16 bytes");
    let nonce = aead::Nonce::assume_unique_for_key(nonce);
    let associated = aead::Aad::from(&pseudo_packet);
    let tag = aead::LessSafeKey::new(key).seal_in_place_separate_tag(nonce, associated, &mut []);
    let tag = tag.expect("a packet is short enough to be sealed");
    tag.as_ref().try_into().expect("tags have 16 bytes")
}

const RETRY_KEY_1: [u8; 16] = 0xbe0c_690b_9f66_575a_1d76_6b54_e368_c84e_u128.to_be_bytes();
const RETRY_NONCE_1: [u8; 12] = *b"\x46\x15\x99\xd3\x5d\x63\x2b\xf2\x23\x98\x25\xbb";
const RETRY_KEY_2: [u8; 16] = 0x8fb4_b01b_56ac_48e2_60fb_cbce_ad7c_cc92_u128.to_be_bytes();
const RETRY_NONCE_2: [u8; 12] = *b"\xd8\x69\x69\xbc\x2d\x7c\x6d\x99\x90\xef\xb0\x4a";

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 9001 appendix A.4 and RFC 9369 appendix A.4: the same Retry packet in both versions.
    #[test]
    fn tags_are_those_of_the_standards() {
        let original = ConnectionId::new(&0x8394_c8f0_3e51_5708_u64.to_be_bytes());
        let tags = [
            (
                Version::V1,
                1_u32,
                0x04a2_65ba_2eff_4d82_9058_fb3f_0f24_96ba_u128,
            ),
            (
                Version::V2,
                0x6b33_43cf,
                0xc864_6ce8_bfe3_3952_d955_5436_65dc_c7b6,
            ),
        ];
        for (version, number, tag) in tags {
            let header = [&[0xff], &number.to_be_bytes()[..]].concat();
            let rest = b"\0\x08\xf0\x67\xa5\x50\x2a\x42\x62\xb5token";
            let packet = [&header, &rest[..]].concat();
            assert_eq!(retry_tag(version, &original, &packet), tag.to_be_bytes());
        }
    }
}
