//! Tests with the example exchange of RFC 7677 and tampered messages.

use proptest::prelude::*;

use super::*;
use crate::credentials::scram::ITERATIONS;
use crate::credentials::{ScramHash, ScramSettings, scram_password};

const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const LAST: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                    p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

fn verifier() -> Verifier {
    let salt = STANDARD.decode(SALT).expect("valid");
    Verifier::new(ScramHash::Sha256, b"pencil", &salt, ITERATIONS)
}

fn exchange(user: Option<Verifier>) -> (String, Exchange) {
    let hello = begin(FIRST.as_bytes()).expect("valid");
    assert_eq!(hello.name(), "user");
    let example = Verifier::example(ScramHash::Sha256, ScramSettings::default());
    hello.challenge(user, &example, (NONCE, b"secret"))
}

/// Computes the client-final message. `first` includes the header `n,,`.
pub(crate) fn prove(hash: ScramHash, password: &[u8], first: &str, server_first: &str) -> String {
    let fields: Vec<_> = server_first
        .splitn(3, ',')
        .map(|field| &field[2..])
        .collect();
    let (salt, rounds) = (STANDARD.decode(fields[1]), fields[2].parse());
    let salted = hash.salted(password, &salt.expect("salt"), rounds.expect("rounds"));
    let client_key = hash.mac(&salted, b"Client Key");
    let stored_key = digest::digest(hash.digest(), &client_key);
    let without_proof = format!("c=biws,r={}", fields[0]);
    let auth_message = format!("{},{server_first},{without_proof}", &first[3..]);
    let signature = hash.mac(stored_key.as_ref(), auth_message.as_bytes());
    let pairs = client_key.iter().zip(&signature);
    let proof: Vec<u8> = pairs.map(|(key, mask)| key ^ mask).collect();
    format!("{without_proof},p={}", STANDARD.encode(proof))
}

#[test]
fn rfc_7677_section_3() {
    let (server_first, exchange) = exchange(Some(verifier()));
    assert_eq!(
        server_first,
        format!("r=rOprNGfwEbeRWgbNEkqO{NONCE},s={SALT},i=4096")
    );
    let last = verify_final(&exchange, LAST.as_bytes());
    let expected = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
    assert_eq!(last.as_deref(), Some(expected));
    assert!(exchange.uses_verifier(&verifier()));
    let server_first = format!("r=rOprNGfwEbeRWgbNEkqO{NONCE},s={SALT},i=4096");
    assert_eq!(
        prove(ScramHash::Sha256, b"pencil", FIRST, &server_first),
        LAST
    );
}

#[test]
fn a_tampered_client_final_message_is_rejected() {
    let (_, exchange) = exchange(Some(verifier()));
    for (from, to) in [
        // Tamper with the proof, nonce or header, insert an attribute, or truncate.
        ("p=dHz", "p=dHy"),
        ("r=rOp", "r=rOq"),
        ("c=biws", "c=eSws"),
        (",p=", ",x=1,p="),
        ("dVQ=", ""),
    ] {
        let last = LAST.replacen(from, to, 1);
        assert_ne!(last, LAST);
        assert_eq!(verify_final(&exchange, last.as_bytes()), None, "{last}");
    }
    assert_eq!(verify_final(&exchange, b"\xff"), None);
    // A stored key leaked from the users file is not a valid proof.
    let verifier = verifier();
    let (without_proof, _) = LAST.rsplit_once(",p=").expect("present");
    let stolen = STANDARD.encode(&verifier.stored_key);
    let last = format!("{without_proof},p={stolen}");
    assert_eq!(verify_final(&exchange, last.as_bytes()), None);
}

#[test]
fn unknown_users_get_a_stable_and_plausible_challenge() {
    let salt = |(server_first, _): (String, Exchange)| {
        let parts = server_first.split(',').map(ToOwned::to_owned);
        parts.skip(1).collect::<Vec<_>>()
    };
    let (first, second) = (salt(exchange(None)), salt(exchange(None)));
    assert_eq!(first, second, "the same salt each time");
    assert_eq!(first[0].len(), SALT.len() + 2);
    assert_eq!(first[1], "i=4096");
    assert_eq!(verify_final(&exchange(None).1, LAST.as_bytes()), None);
}

#[test]
fn a_different_authorization_identity_is_rejected() {
    assert!(begin(b"n,a=user,n=user,r=x").is_some());
    assert!(begin(b"n,a=root,n=user,r=x").is_none());
}

#[test]
fn a_verifier_round_trips_and_verifies() {
    for hash in ScramHash::ALL {
        let text = scram_password(hash, "p\u{e4}ss".as_bytes(), b"0123456789abcdef");
        let verifier = Verifier::parse(&text).expect("valid");
        assert_eq!(verifier.to_string(), text);
        // Composed and decomposed Unicode forms both match.
        assert!(
            verifier.verify("p\u{e4}ss".as_bytes()) && verifier.verify("pa\u{308}ss".as_bytes())
        );
        assert!(!verifier.verify(b"pass") && !verifier.verify(b""));
        let method = hash.method();
        for damaged in [
            text.replace(method, "SCRAM-SHA-1"),
            text.replace("4096", "0"),
            text.replace("4096", "99999999"),
            format!("{text}$"),
            text[..text.len() - 4].to_owned(),
            format!("{method}$4096"),
        ] {
            assert_eq!(Verifier::parse(&damaged), None, "{damaged}");
        }
    }
}

proptest! {
    /// Parsing never panics, and only the unmodified client-final message succeeds.
    #[test]
    fn only_the_correct_proof_is_accepted(
        message in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..80),
            "[ny],(a=u)?,(n=[a-z=2C3D]{0,5}|m=x)(,r=[ -~]{0,6}){0,2}".prop_map(String::into_bytes),
            "c=(biws|eSws),r=[a-zA-Z0-9%]{0,9}(,x=1)?,p=[A-Za-z0-9+/]{0,12}=?".prop_map(String::into_bytes),
        ],
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        if let Some(hello) = begin(&message) {
            prop_assert_eq!(parse_username(&message), Some(hello.name().to_owned()));
            let example = Verifier::example(ScramHash::Sha256, ScramSettings::default());
            hello.challenge(None, &example, (NONCE, b"secret"));
        }
        let (_, exchange) = exchange(Some(verifier()));
        prop_assert_eq!(verify_final(&exchange, &message), None);
        let mut last = LAST.as_bytes().to_vec();
        let at = at.index(last.len());
        let is_same = core::mem::replace(&mut last[at], byte) == byte;
        prop_assert_eq!(verify_final(&exchange, &last).is_some(), is_same);
    }

    #[test]
    fn any_parsed_verifier_round_trips(text in "SCRAM-SHA-(256|512|1)\\$[0-9]{0,8}:[A-Za-z0-9+/=]{0,24}\\$[A-Za-z0-9+/=]{0,44}:[A-Za-z0-9+/=]{0,44}") {
        if let Some(verifier) = Verifier::parse(&text) {
            let again = Verifier::parse(&verifier.to_string());
            prop_assert!(again == Some(verifier));
        }
    }
}
