//! The conversation of RFC 7677, and attempts to cheat.

use proptest::prelude::*;

use super::*;
use crate::credentials::scram::ITERATIONS;
use crate::credentials::{ScramForm, ScramHash, scram_password};

const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const LAST: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                    p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

fn verifier() -> Verifier {
    let salt = STANDARD.decode(SALT).expect("valid");
    Verifier::new(ScramHash::Sha256, b"pencil", &salt, ITERATIONS)
}

fn conversation(user: Option<Verifier>) -> (String, Conversation) {
    let spoken = begin(FIRST.as_bytes()).expect("valid");
    assert_eq!(spoken.name(), "user");
    let like = Verifier::example(ScramHash::Sha256, ScramForm::default());
    spoken.answer(user, &like, (NONCE, b"secret"))
}

/// The last message of a client that began with `first`, a header of `n,,` included, and was told `theirs`.
pub(crate) fn prove(hash: ScramHash, password: &[u8], first: &str, theirs: &str) -> String {
    let fields: Vec<_> = theirs.splitn(3, ',').map(|field| &field[2..]).collect();
    let (salt, rounds) = (STANDARD.decode(fields[1]), fields[2].parse());
    let salted = hash.salted(password, &salt.expect("salt"), rounds.expect("rounds"));
    let client_key = hash.mac(&salted, b"Client Key");
    let stored_key = digest::digest(hash.digest(), &client_key);
    let unproved = format!("c=biws,r={}", fields[0]);
    let signed = format!("{},{theirs},{unproved}", &first[3..]);
    let signature = hash.mac(stored_key.as_ref(), signed.as_bytes());
    let pairs = client_key.iter().zip(&signature);
    let proof: Vec<u8> = pairs.map(|(key, sign)| key ^ sign).collect();
    format!("{unproved},p={}", STANDARD.encode(proof))
}

#[test]
fn rfc_7677_section_3() {
    let (ours, conversation) = conversation(Some(verifier()));
    assert_eq!(
        ours,
        format!("r=rOprNGfwEbeRWgbNEkqO{NONCE},s={SALT},i=4096")
    );
    let last = answer(&conversation, LAST.as_bytes());
    let expected = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
    assert_eq!(last.as_deref(), Some(expected));
    assert!(conversation.is_about(&verifier()));
    let ours = format!("r=rOprNGfwEbeRWgbNEkqO{NONCE},s={SALT},i=4096");
    assert_eq!(prove(ScramHash::Sha256, b"pencil", FIRST, &ours), LAST);
}

#[test]
fn whoever_changes_anything_proves_nothing() {
    let (_, conversation) = conversation(Some(verifier()));
    for (from, to) in [
        // Another proof, another nonce, another header, something between.
        ("p=dHz", "p=dHy"),
        ("r=rOp", "r=rOq"),
        ("c=biws", "c=eSws"),
        (",p=", ",x=1,p="),
        ("dVQ=", ""),
    ] {
        let last = LAST.replacen(from, to, 1);
        assert_ne!(last, LAST);
        assert_eq!(answer(&conversation, last.as_bytes()), None, "{last}");
    }
    assert_eq!(answer(&conversation, b"\xff"), None);
    // Known from the file of users, the stored key is no proof.
    let verifier = verifier();
    let (unproved, _) = LAST.rsplit_once(",p=").expect("there");
    let stolen = STANDARD.encode(&verifier.stored_key);
    let last = format!("{unproved},p={stolen}");
    assert_eq!(answer(&conversation, last.as_bytes()), None);
}

#[test]
fn nobody_learns_that_there_is_no_such_user() {
    let salt = |(ours, _): (String, Conversation)| {
        let parts = ours.split(',').map(ToOwned::to_owned);
        parts.skip(1).collect::<Vec<_>>()
    };
    let (first, second) = (salt(conversation(None)), salt(conversation(None)));
    assert_eq!(first, second, "the same salt each time");
    assert_eq!(first[0].len(), SALT.len() + 2);
    assert_eq!(first[1], "i=4096");
    assert_eq!(answer(&conversation(None).1, LAST.as_bytes()), None);
}

#[test]
fn nobody_acts_as_somebody_else() {
    assert!(begin(b"n,a=user,n=user,r=x").is_some());
    assert!(begin(b"n,a=root,n=user,r=x").is_none());
}

#[test]
fn what_is_kept_can_be_read_again_and_opens() {
    for hash in ScramHash::ALL {
        let text = scram_password(hash, "p\u{e4}ss".as_bytes(), b"0123456789abcdef");
        let verifier = Verifier::parse(&text).expect("ours");
        assert_eq!(verifier.to_string(), text);
        // However it is typed.
        assert!(verifier.is("p\u{e4}ss".as_bytes()) && verifier.is("pa\u{308}ss".as_bytes()));
        assert!(!verifier.is(b"pass") && !verifier.is(b""));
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
    /// Whatever a client says is understood or not, and no message but the one that proves the password opens anything.
    #[test]
    fn only_the_proof_opens(
        said in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..80),
            "[ny],(a=u)?,(n=[a-z=2C3D]{0,5}|m=x)(,r=[ -~]{0,6}){0,2}".prop_map(String::into_bytes),
            "c=(biws|eSws),r=[a-zA-Z0-9%]{0,9}(,x=1)?,p=[A-Za-z0-9+/]{0,12}=?".prop_map(String::into_bytes),
        ],
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        if let Some(spoken) = begin(&said) {
            prop_assert_eq!(name_in(&said), Some(spoken.name().to_owned()));
            let like = Verifier::example(ScramHash::Sha256, ScramForm::default());
            spoken.answer(None, &like, (NONCE, b"secret"));
        }
        let (_, conversation) = conversation(Some(verifier()));
        prop_assert_eq!(answer(&conversation, &said), None);
        let mut last = LAST.as_bytes().to_vec();
        let at = at.index(last.len());
        let is_same = core::mem::replace(&mut last[at], byte) == byte;
        prop_assert_eq!(answer(&conversation, &last).is_some(), is_same);
    }

    /// What is kept of a password is read as it was written, and whatever else stands there is refused or harmless.
    #[test]
    fn any_text_is_a_verifier_or_none(text in "SCRAM-SHA-(256|512|1)\\$[0-9]{0,8}:[A-Za-z0-9+/=]{0,24}\\$[A-Za-z0-9+/=]{0,44}:[A-Za-z0-9+/=]{0,44}") {
        if let Some(verifier) = Verifier::parse(&text) {
            let again = Verifier::parse(&verifier.to_string());
            prop_assert!(again == Some(verifier));
        }
    }
}
