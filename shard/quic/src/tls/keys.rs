//! Packet protection keys, from rustls to `quinn-proto`.

use bytes::BytesMut;
use quinn_proto::crypto::{CryptoError, KeyPair, Keys, PacketKey};
use rustls::quic::{self, Version};

use super::version::{is_version_2, renumbered};

/// Converts the keys of an encryption level whose packets have long headers, or short ones if
/// `one_rtt`.
pub(super) fn keys(keys: quic::Keys, version: Version, one_rtt: bool) -> Keys {
    let packet = |key: Box<dyn quic::PacketKey>| -> Box<dyn PacketKey> {
        if is_version_2(version) && !one_rtt {
            Box::new(Renumbering(key))
        } else {
            Box::new(key)
        }
    };
    Keys {
        header: KeyPair {
            local: Box::new(keys.local.header),
            remote: Box::new(keys.remote.header),
        },
        packet: KeyPair {
            local: packet(keys.local.packet),
            remote: packet(keys.remote.packet),
        },
    }
}

/// A packet key that translates long-header type codes from version 1 to version 2.
pub(super) struct Renumbering(pub(super) Box<dyn quic::PacketKey>);

impl PacketKey for Renumbering {
    fn encrypt(&self, packet: u64, buffer: &mut [u8], header_length: usize) {
        buffer[0] = renumbered(buffer[0]);
        PacketKey::encrypt(&self.0, packet, buffer, header_length);
    }

    fn decrypt(
        &self,
        packet: u64,
        header: &[u8],
        payload: &mut BytesMut,
    ) -> Result<(), CryptoError> {
        // The header is authenticated as it was on the wire.
        let mut header = header.to_vec();
        header[0] = renumbered(header[0]);
        PacketKey::decrypt(&self.0, packet, &header, payload)
    }

    fn tag_len(&self) -> usize {
        self.0.tag_len()
    }

    fn confidentiality_limit(&self) -> u64 {
        self.0.confidentiality_limit()
    }

    fn integrity_limit(&self) -> u64 {
        self.0.integrity_limit()
    }
}
