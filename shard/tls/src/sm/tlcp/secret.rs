//! The premaster secret of TLCP: encrypted by the client (ECC), or agreed on (ECDHE).

use gmcrypto_core::sm2::key_exchange::{Sm2KxEphemeralPoint, Sm2KxInitiator};
use gmcrypto_core::sm2::{self, DEFAULT_SIGNER_ID, Sm2PrivateKey, Sm2PublicKey};
use gmcrypto_core::tlcp::record::TLCP_RECORD_VERSION;
use rustls::crypto::{GetRandomFailed, SecureRandom};
use zeroize::Zeroizing;

use super::messages::{Reader, sole_vector, vector};
use crate::sm::keys::Random;
use crate::sm::provider::CURVE_SM2;

const PREMASTER_BYTES: usize = 48;

/// `ECCurveType.named_curve`, RFC 8422 section 5.4.
const NAMED_CURVE: u8 = 3;

pub(super) type Premaster = Zeroizing<[u8; PREMASTER_BYTES]>;

/// Decrypts the premaster secret. A bad ciphertext, length or version yields a random secret, so
/// that the handshake fails at `Finished` like one with a bad MAC (RFC 5246 section 7.4.7.1).
pub(super) fn decrypt(
    key: &Sm2PrivateKey,
    ciphertext: &[u8],
    random: &dyn SecureRandom,
) -> Result<Premaster, GetRandomFailed> {
    let mut premaster = Zeroizing::new([0; PREMASTER_BYTES]);
    random.fill(&mut *premaster)?;
    let text = Zeroizing::new(sm2::decrypt(key, ciphertext).unwrap_or_default());
    // SM2 ciphertexts are authenticated, so only a sender that chose the plaintext can pass this check.
    if text.len() == PREMASTER_BYTES && text.starts_with(&TLCP_RECORD_VERSION) {
        premaster.copy_from_slice(&text);
    }
    Ok(premaster)
}

/// `ServerECDHParams` for the ephemeral key.
pub(super) fn parameters(ephemeral: &Sm2PrivateKey) -> Vec<u8> {
    let [high, low] = u16::from(CURVE_SM2).to_be_bytes();
    let point = ephemeral.public_key().to_sec1_uncompressed();
    [vec![NAMED_CURVE, high, low], vector::<1>(&point)].concat()
}

/// The point in the `ClientKeyExchange` of an ECDHE suite.
pub(super) fn client_point(body: &[u8]) -> Option<[u8; 65]> {
    // The standard has a length before the parameters, which Tongsuo omits.
    let mut reader = Reader(sole_vector::<2>(body).unwrap_or(body));
    // Implementations disagree on the number of the only curve.
    let [NAMED_CURVE, _, _] = reader.array()? else {
        return None;
    };
    sole_vector::<1>(reader.0)?.try_into().ok()
}

/// The SM2 key agreement (GB/T 32918.3) with the server as initiator, between the encryption keys
/// and the ephemeral keys of both sides. `None` if the client's point is invalid.
pub(super) fn agree(
    (own, ephemeral): (&Sm2PrivateKey, &Sm2PrivateKey),
    (peer, peer_point): (&Sm2PublicKey, &[u8; 65]),
) -> Option<Premaster> {
    let id = DEFAULT_SIGNER_ID;
    let initiator = Sm2KxInitiator::new(own, peer, id, id, PREMASTER_BYTES).ok()?;
    let random = &mut Random(&FixedRandom(ephemeral));
    let (_, waiting) = initiator.produce_ephemeral(random).ok()?;
    let peer_point = Sm2KxEphemeralPoint::from_bytes(peer_point);
    let shared = waiting.derive_without_key_confirmation(&peer_point).ok()?;
    Some(Zeroizing::new(shared.as_bytes().try_into().ok()?))
}

/// Replays an ephemeral key as random bytes. The library generates one only once it knows the client's key, but TLCP
/// sends the server's point before the client's certificate.
#[derive(Debug)]
struct FixedRandom<'a>(&'a Sm2PrivateKey);

impl SecureRandom for FixedRandom<'_> {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        let scalar: &mut [u8; 32] = bytes.try_into().map_err(|_| GetRandomFailed)?;
        *scalar = self.0.to_bytes_be();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sm::keys::SystemRandom;

    fn key(digits: &str) -> Sm2PrivateKey {
        let scalar = hex::decode(digits).unwrap().try_into().unwrap();
        Sm2PrivateKey::from_bytes_be(&scalar).unwrap()
    }

    #[test]
    fn the_key_agreement_matches_gb_t_32918_5_appendix_b() {
        let own = key("81EB26E941BB5AF16DF116495F90695272AE2CD63D6C4AE1678418BE48230029");
        let ephemeral = key("D4DE15474DB74D06491C440D305E012400990F3E390C7E87153C12DB2EA60BB3");
        let peer = key("785129917D45A9EA5437A59356B82338EAADDA6CEB199088F14AE10DEFA229B5");
        let point = key("7E07124814B309489125EAED101113164EBF0F3458C5BD88335C1F9D596243D6");
        let (peer, mut point) = (peer.public_key(), point.public_key().to_sec1_uncompressed());
        let secret = agree((&own, &ephemeral), (&peer, &point)).unwrap();
        // The standard derives 16 bytes, which begin any longer output.
        let expected = "6C89347354DE2484C60B4AB1FDE4C6E5";
        assert_eq!(hex::encode_upper(&secret[..16]), expected);
        point[64] ^= 1;
        assert_eq!(agree((&own, &ephemeral), (&peer, &point)), None);
    }

    #[test]
    fn a_secret_of_another_length_or_version_is_replaced() {
        let key = key("3945208F7B2144B13F36E38AC6D39F95889393692860B51A42FB81EF4DF7C5B8");
        let round_trip = |text: &[u8]| {
            let sealed = sm2::encrypt(&key.public_key(), text, &mut Random(&SystemRandom));
            *decrypt(&key, &sealed.unwrap(), &SystemRandom).unwrap()
        };
        assert_eq!(round_trip(&[1; 48]), [1; 48]);
        assert_ne!(round_trip(&[3; 48]), [3; 48]);
        assert_ne!(round_trip(&[1; 49]), [1; 48]);
        assert_ne!(round_trip(&[1; 47]), round_trip(&[1; 47]));
    }
}
