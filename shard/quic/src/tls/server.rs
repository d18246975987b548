//! The server's side of TLS, shared by all connections of a listener.

use std::sync::Arc;

use quinn_proto::crypto::{Keys, ServerConfig, Session as QuicSession, UnsupportedVersion};
use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{ConnectionId, Side};
use rustls::CipherSuite;
use rustls::quic::{Connection, ServerConnection, Suite, Version};
use wire_framing::first_cipher_suite;

use super::early_data::EarlyData;
use super::parameters::encode;
use super::provider::aead;
use super::session::Session;
use super::version::rustls_version;
use super::{PROTOCOL, initial_suite, keys, version};
use crate::UnsuitableTls;

pub(crate) struct ServerTls {
    config: Arc<rustls::ServerConfig>,
    /// A copy of `config` that ignores the client's cipher suite order.
    server_order: Arc<rustls::ServerConfig>,
    suite: Suite,
}

/// A server handshake that is waiting for the `ClientHello`.
pub(super) struct AwaitingHello {
    tls: Arc<ServerTls>,
    /// The server's transport parameters.
    parameters: Vec<u8>,
}

impl AwaitingHello {
    /// Starts the TLS connection for a client whose first bytes are `hello`.
    pub(super) fn begin(
        &mut self,
        hello: &[u8],
        version: Version,
    ) -> (Connection, Option<EarlyData>) {
        // A client without AES hardware lists another suite first. For all others, the server's
        // order applies.
        let has_aes = matches!(
            first_cipher_suite(hello).map(CipherSuite::from),
            Some(CipherSuite::TLS13_AES_128_GCM_SHA256 | CipherSuite::TLS13_AES_256_GCM_SHA384)
        );
        let config = if has_aes {
            &self.tls.server_order
        } else {
            &self.tls.config
        };
        let parameters = core::mem::take(&mut self.parameters);
        let mut config = Arc::clone(config);
        let early_data = EarlyData::install(&mut config);
        let server = ServerConnection::new(config, version, parameters);
        let server = server.expect("the configuration was validated on creation");
        (Connection::Server(server), early_data)
    }
}

impl ServerTls {
    /// Copies `config`, with `mqtt` as its first ALPN protocol and this early data setting.
    pub(crate) fn new(
        config: &rustls::ServerConfig,
        early_data: bool,
    ) -> Result<Self, UnsuitableTls> {
        let suite = initial_suite(config.crypto_provider()).ok_or(UnsuitableTls)?;
        let mut config = config.clone();
        config.alpn_protocols.retain(|it| it != PROTOCOL);
        config.alpn_protocols.insert(0, PROTOCOL.to_vec());
        config.max_early_data_size = if early_data { u32::MAX } else { 0 };
        let mut server_order = config.clone();
        server_order.ignore_client_order = true;
        let config = Arc::new(config);
        // Detect missing TLS 1.3 support here, so that later handshakes cannot fail to start.
        ServerConnection::new(Arc::clone(&config), Version::V1, Vec::new())
            .map_err(|_| UnsuitableTls)?;
        Ok(Self {
            config,
            server_order: Arc::new(server_order),
            suite,
        })
    }
}

impl ServerConfig for ServerTls {
    fn initial_keys(&self, version: u32, id: &ConnectionId) -> Result<Keys, UnsupportedVersion> {
        let version = rustls_version(version).ok_or(UnsupportedVersion)?;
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
        let awaiting = AwaitingHello {
            tls: self,
            parameters: encode(parameters, version),
        };
        Box::new(Session::server(awaiting, version, suite))
    }
}

fn version_of(version: u32) -> Version {
    rustls_version(version).expect("initial_keys has rejected unsupported versions")
}

pub(super) fn initial_keys(suite: &Suite, version: Version, id: &ConnectionId, side: Side) -> Keys {
    let side = match side {
        Side::Client => rustls::Side::Client,
        Side::Server => rustls::Side::Server,
    };
    keys::keys(suite.keys(id, side, version), version, false)
}

/// Computes the Retry integrity tag (RFC 9001 section 5.8, RFC 9369 section 3.3.3). `packet`
/// excludes the tag and has the type code of version 1.
pub(super) fn retry_tag(version: Version, original: &ConnectionId, packet: &[u8]) -> [u8; 16] {
    let (key, nonce) = if version::is_version_2(version) {
        (RETRY_KEY_2, RETRY_NONCE_2)
    } else {
        (RETRY_KEY_1, RETRY_NONCE_1)
    };
    let length = u8::try_from(original.len()).expect("ids have at most 20 bytes");
    let mut pseudo_packet = [&[length][..], original, packet].concat();
    if version::is_version_2(version) {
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
    fn retry_tags_match_the_rfc_test_vectors() {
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
