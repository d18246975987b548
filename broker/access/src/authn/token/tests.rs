//! Tests of JWT verification, claims and keys.

mod providers;

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use proptest::prelude::*;
use ring::hmac;
use serde_json::json;
use shard_engine::{AclAction, Permission, Principal};
use wire_message::Qos;

use super::*;
use crate::acl::fixtures::{principal, publish};
use crate::credentials::{Algorithm, KeyError, KeySet};

const SECRET: &[u8; 32] = b"a secret of thirty-two bytes....";
const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 5000);
const NOW: UnixMillis = UnixMillis(1_000_000);

fn settings() -> TokenSettings {
    TokenSettings {
        in_username: false,
        claims: Vec::new(),
        acl_claim: "acl".into(),
        is_required: false,
        disconnect_after_expire: true,
        nbf_leeway: Duration::ZERO,
    }
}

/// Settings that require the claim `name` to be `text`.
fn requiring(name: &str, text: &str) -> TokenSettings {
    TokenSettings {
        claims: vec![(name.into(), text.into())],
        ..settings()
    }
}

fn sign(header: &Value, claims: &Value) -> String {
    let encode = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let signed = format!("{}.{}", encode(header), encode(claims));
    let tag = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, SECRET),
        signed.as_bytes(),
    );
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(tag))
}

fn authenticate(settings: TokenSettings, token: &str) -> Outcome {
    let tokens = Tokens::new(TokenKey::secret(SECRET).expect("long enough"), settings);
    let auth = AuthRequest {
        username: Some("u"),
        password: Some(token.as_bytes()),
        peer: PEER,
        ..AuthRequest::anonymous()
    };
    outcome_of(&tokens, &auth)
}

/// Authenticates without a JWKS request.
fn outcome_of(tokens: &Tokens, auth: &AuthRequest<'_>) -> Outcome {
    let result = tokens.authenticate(auth, &mut Progress::default(), NOW);
    result.unwrap_or_else(|_| panic!("unexpected JWKS request"))
}

/// The token's claims, if `key` verifies it.
fn verified_claims(key: &TokenKey, token: &str) -> Option<Map<String, Value>> {
    Token::parse(token)?
        .verified_claims(|it| key.verify(it.algorithm(), it.signing_input(), &it.signature))
}

fn with_claims(claims: &Value) -> Outcome {
    authenticate(settings(), &sign(&json!({"alg": "HS256"}), claims))
}

#[test]
fn tokens_of_other_software_are_understood() {
    let keys = [
        ("rsa", include_str!("tests/rsa.pub"), Algorithm::Rsa),
        ("p256", include_str!("tests/p256.pub"), Algorithm::EcdsaP256),
        ("p384", include_str!("tests/p384.pub"), Algorithm::EcdsaP384),
        (
            "ed25519",
            include_str!("tests/ed25519.pub"),
            Algorithm::Ed25519,
        ),
    ];
    let lines = include_str!("tests/tokens.tsv").lines();
    for line in lines.filter(|line| !line.starts_with('#')) {
        let fields: Vec<_> = line.split('\t').collect();
        let token = fields[2];
        for (name, pem, algorithm) in keys {
            let key = TokenKey::public(pem).expect("valid");
            assert_eq!(key.algorithm(), algorithm);
            let claims = verified_claims(&key, token);
            assert_eq!(claims.is_some(), name == fields[0], "{name} {}", fields[1]);
        }
        // Corrupt one character of the payload or the signature.
        for at in [token.find('.').expect("present") + 3, token.len() - 5] {
            let mut bytes = token.as_bytes().to_vec();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            let changed = String::from_utf8(bytes).expect("text");
            let key = keys.iter().find(|key| key.0 == fields[0]).expect("listed");
            let key = TokenKey::public(key.1).expect("valid");
            assert!(verified_claims(&key, &changed).is_none(), "{}", fields[1]);
        }
    }
}

#[test]
fn a_token_does_not_choose_how_it_is_checked() {
    let claims = json!({});
    for header in [
        json!({"alg": "none"}),
        json!({"alg": "HS512"}),
        json!({"alg": "RS256"}),
        json!({"alg": 256}),
        json!({}),
        json!({"alg": "HS256", "crit": ["b64"], "b64": false}),
    ] {
        let outcome = authenticate(settings(), &sign(&header, &claims));
        assert!(matches!(outcome, Outcome::Ignore), "{header}");
    }
    // Algorithm confusion: an RSA public key must not verify an HMAC token.
    let pem = include_str!("tests/rsa.pub");
    let signed = sign(&json!({"alg": "HS256"}), &claims);
    assert!(verified_claims(&TokenKey::public(pem).expect("valid"), &signed).is_none());
    for nonsense in [
        "",
        ".",
        "..",
        "a.b.c",
        "e30.e30.",
        "eyJhbGciOiJub25lIn0.e30.",
    ] {
        assert!(
            matches!(authenticate(settings(), nonsense), Outcome::Ignore),
            "{nonsense}"
        );
    }
}

#[test]
fn time_claims_are_enforced_and_must_be_valid() {
    for (claims, expected) in [
        (json!({}), Some(None)),
        (json!({"exp": 1001}), Some(Some(UnixMillis(1_001_000)))),
        (json!({"exp": 1000.5}), Some(Some(UnixMillis(1_000_500)))),
        (json!({"exp": 1000}), None),
        (json!({"exp": "1001"}), None),
        (json!({"exp": null}), Some(None)),
        (json!({"exp": -1}), None),
        (json!({"nbf": 1000}), Some(None)),
        (json!({"nbf": 1001}), None),
        (json!({"nbf": "999"}), None),
    ] {
        let granted = match with_claims(&claims) {
            Outcome::Allow(grant) => Some(grant.expires_at),
            Outcome::Deny(Refusal::STALE) => None,
            other @ (Outcome::Deny(_) | Outcome::Ignore) => panic!("{other:?}"),
        };
        assert_eq!(granted, expected, "{claims}");
    }
    let lasting = TokenSettings {
        is_required: false,
        disconnect_after_expire: false,
        ..settings()
    };
    let token = sign(&json!({"alg": "HS256"}), &json!({"exp": 1001}));
    assert!(
        matches!(authenticate(lasting, &token), Outcome::Allow(grant) if grant.expires_at.is_none())
    );
}

#[test]
fn required_claims_must_match_the_client() {
    for (claims, allowed) in [
        (json!({"sub": "id-c-u"}), true),
        (json!({"sub": "id-c-x"}), false),
        (json!({"sub": ["id-c-u"]}), false),
        (json!({}), false),
    ] {
        let token = sign(&json!({"alg": "HS256"}), &claims);
        let outcome = authenticate(requiring("sub", "id-${clientid}-${username}"), &token);
        assert_eq!(matches!(outcome, Outcome::Allow(_)), allowed, "{claims}");
    }
}

#[test]
fn a_claim_with_the_client_id_does_not_verify_the_user_name() {
    for (template, sub, is_user) in [
        ("${username}", "u", true),
        ("id-${username}", "id-u", true),
        ("${clientid}-${username}", "c-u", false),
        ("${clientid}", "c", false),
    ] {
        let settings = requiring("sub", template);
        let token = sign(&json!({"alg": "HS256"}), &json!({"sub": sub}));
        let Outcome::Allow(grant) = authenticate(settings, &token) else {
            panic!("{template} must match");
        };
        assert_eq!(
            (grant.is_user, grant.username),
            (is_user, None),
            "{template}"
        );
    }
}

#[test]
fn a_token_in_the_user_name_is_replaced_by_its_subject() {
    let settings = TokenSettings {
        in_username: true,
        ..settings()
    };
    let tokens = Tokens::new(TokenKey::secret(SECRET).expect("long enough"), settings);
    for (claims, username) in [(json!({"sub": "alice"}), "alice"), (json!({}), "")] {
        let token = sign(&json!({"alg": "HS256"}), &claims);
        let auth = AuthRequest {
            username: Some(&token),
            peer: PEER,
            ..AuthRequest::anonymous()
        };
        let Outcome::Allow(grant) = outcome_of(&tokens, &auth) else {
            panic!("{claims} must be accepted");
        };
        assert_eq!(grant.username.as_deref(), Some(username));
        assert_eq!(grant.is_user, !username.is_empty());
    }
}

#[test]
fn a_missing_claim_does_not_match_a_missing_user_name() {
    let settings = requiring("sub", "${username}");
    let tokens = Tokens::new(TokenKey::secret(SECRET).expect("long enough"), settings);
    let token = sign(&json!({"alg": "HS256"}), &json!({}));
    let nameless = AuthRequest {
        password: Some(token.as_bytes()),
        peer: PEER,
        ..AuthRequest::anonymous()
    };
    assert!(matches!(outcome_of(&tokens, &nameless), Outcome::Deny(_)));
}

#[test]
fn a_token_carries_rules_in_either_format() {
    let each = json!({"acl": [
        {"permission": "deny", "action": "publish", "topic": "a/x", "retain": 1},
        {"permission": "allow", "action": "publish", "topic": "a/#", "qos": [0, 1]},
        {"permission": "allow", "action": "all", "topic": "own/${clientid}", "retain": "all"},
    ]});
    let lists = json!({"acl": {"pub": ["a/#"], "sub": [], "all": ["own/${clientid}"]}});
    let publish = |topic, qos, retain| AclAction::Publish { topic, qos, retain };
    let subscribe = |filter, qos| AclAction::Subscribe { filter, qos };
    let (allow, deny, undecided) = (Permission::Allow, Permission::Deny, Permission::Undecided);
    let (qos0, qos2) = (Qos::AtMostOnce, Qos::ExactlyOnce);
    let table = [
        (publish("a/x", qos0, false), allow, allow),
        (publish("a/x", qos0, true), deny, allow),
        (publish("a/y", qos2, false), undecided, allow),
        (publish("own/c", qos2, false), allow, allow),
        (publish("own/d", qos2, false), undecided, undecided),
        (subscribe("own/c", qos2), allow, allow),
        (subscribe("a/#", qos0), undecided, undecided),
    ];
    for (claims, second) in [(each, false), (lists, true)] {
        let Outcome::Allow(grant) = with_claims(&claims) else {
            panic!("{claims} must be accepted");
        };
        let principal = Principal {
            address: [127, 0, 0, 1].into(),
            ..principal(None, true)
        };
        let rules = grant.rules.expect("the grant has rules");
        for (action, first, other) in table {
            let expected = if second { other } else { first };
            assert_eq!(rules.permit(&principal, &action), expected, "{action:?}");
        }
    }
}

#[test]
fn lists_of_topics_can_deny_all_others() {
    let key = TokenKey::secret(SECRET).expect("long enough");
    let tokens = Tokens::new(key, settings()).deny_unlisted_topics(true);
    let record = json!([{"permission": "allow", "action": "publish", "topic": "a"}]);
    for (acl, unlisted) in [
        (json!({"pub": ["a"]}), Permission::Deny),
        (record, Permission::Undecided),
    ] {
        let token = sign(&json!({"alg": "HS256"}), &json!({"acl": acl}));
        let auth = AuthRequest {
            password: Some(token.as_bytes()),
            ..AuthRequest::anonymous()
        };
        let Outcome::Allow(grant) = outcome_of(&tokens, &auth) else {
            panic!("{acl} must be accepted");
        };
        let rules = grant.rules.expect("the grant has rules");
        let permit = |topic| rules.permit(&principal(None, true), &publish(topic));
        assert_eq!([permit("a"), permit("b")], [Permission::Allow, unlisted]);
    }
}

#[test]
fn rules_of_a_token_can_be_for_a_network() {
    for (network, expected) in [
        ("192.0.2.0/24", Permission::Allow),
        ("192.0.2.2", Permission::Undecided),
    ] {
        let rule =
            json!({"permission": "allow", "action": "publish", "topic": "a", "ipaddr": network});
        let Outcome::Allow(grant) = with_claims(&json!({"acl": [rule]})) else {
            panic!("{network} must be accepted");
        };
        let principal = principal(None, false);
        let rules = grant.rules.expect("the grant has rules");
        assert_eq!(
            rules.permit(&principal, &publish("a")),
            expected,
            "{network}"
        );
    }
}

#[test]
fn a_token_with_invalid_rules_is_refused() {
    for acl in [
        json!("all"),
        json!([{"permission": "allow", "action": "publish"}]),
        json!([{"permission": "allow", "action": "write", "topic": "a"}]),
        json!([{"permission": "allow", "action": "publish", "topic": "a/#/b"}]),
        json!([{"permission": "allow", "action": "publish", "topic": "a", "qos": 3}]),
        json!([{"permission": "allow", "action": "publish", "topic": "a", "clientid_re": "("}]),
        json!([{"permission": "allow", "action": "publish", "topic": "a", "ipaddr": "here"}]),
        json!([{"permission": "allow", "action": "publish", "topic": "a", "cert": "x"}]),
        json!({"read": ["a"]}),
        json!({"pub": "a"}),
    ] {
        let outcome = with_claims(&json!({"acl": acl}));
        assert!(matches!(outcome, Outcome::Deny(_)), "{acl}");
    }
    assert!(matches!(
        with_claims(&json!({"is_superuser": "yes"})),
        Outcome::Deny(_)
    ));
    assert!(
        matches!(with_claims(&json!({"is_superuser": true})), Outcome::Allow(g) if g.superuser)
    );
}

/// A token with this key ID and an invalid signature.
fn token_with_key_id(id: &str) -> String {
    sign(&json!({"alg": "RS256", "kid": id}), &json!({"sub": "c"}))
}

#[test]
fn jwks_keys_verify_tokens_of_their_algorithm() {
    let set = KeySet::parse(include_bytes!("tests/keys.json")).expect("valid");
    assert_eq!(set.len(), 4, "symmetric and non-signing keys are skipped");
    let lines = include_str!("tests/tokens.tsv").lines();
    for line in lines.filter(|line| !line.starts_with('#')) {
        let fields: Vec<_> = line.split('\t').collect();
        let token = Token::parse(fields[2]).expect("valid");
        for (id, expected) in [
            (None, true),
            (Some(fields[0]), true),
            (Some("other"), false),
        ] {
            let verify =
                |it: &Token<'_>| set.verify(id, it.algorithm(), it.signing_input(), &it.signature);
            assert_eq!(
                token.verified_claims(verify).is_some(),
                expected,
                "{} {id:?}",
                fields[1]
            );
        }
    }
    for text in ["", "[]", "{}", r#"{"keys": {}}"#] {
        assert!(KeySet::parse(text.as_bytes()).is_none(), "{text}");
    }
    let empty =
        KeySet::parse(br#"{"keys": [{"kty": "EC", "crv": "P-256", "x": "AA", "y": "AA"}]}"#);
    assert!(empty.expect("a set").is_empty());
}

#[test]
fn an_unknown_key_id_triggers_one_refresh() {
    let request = HttpRequest {
        url: "https://h/keys".to_owned(),
        headers: Vec::new(),
        body: None,
    };
    let tokens = Tokens::with_jwks(BackendId(2), request, settings());
    let set = Arc::new(KeySet::parse(include_bytes!("tests/keys.json")).expect("valid"));
    let lines = include_str!("tests/tokens.tsv").lines();
    let known = lines
        .last()
        .and_then(|line| line.split('\t').nth(2))
        .expect("present");
    let unknown = token_with_key_id("new");
    for (token, answer, needs_refresh, outcome) in [
        (known, Some(Answer::Keys(Arc::clone(&set))), false, "allow"),
        (&unknown, Some(Answer::Keys(set)), true, "ignore"),
        (known, None, false, "deny"),
    ] {
        let auth = AuthRequest {
            password: Some(token.as_bytes()),
            peer: PEER,
            ..AuthRequest::anonymous()
        };
        let (mut progress, mut refreshes) = (Progress::default(), Vec::new());
        let found = loop {
            match tokens.authenticate(&auth, &mut progress, NOW) {
                Ok(outcome) => break outcome,
                Err((BackendId(2), Request::Keys(_, is_refresh))) => refreshes.push(is_refresh),
                Err(other) => panic!("{other:?}"),
            }
            progress.set_answer(answer.clone());
        };
        let expected: &[bool] = if needs_refresh {
            &[false, true]
        } else {
            &[false]
        };
        assert_eq!(refreshes, expected);
        let found = match found {
            Outcome::Allow(_) => "allow",
            Outcome::Deny(refusal) if refusal == Refusal::UNAVAILABLE => "deny",
            Outcome::Deny(_) | Outcome::Ignore => "ignore",
        };
        assert_eq!(found, outcome);
    }
    let tokenless = AuthRequest {
        password: Some(b"no token"),
        peer: PEER,
        ..AuthRequest::anonymous()
    };
    assert!(
        matches!(outcome_of(&tokens, &tokenless), Outcome::Ignore),
        "no keys are fetched without a token"
    );
}

#[test]
fn a_missing_token_is_denied_only_if_required() {
    for (text, is_required, expected) in [
        ("no token", false, false),
        ("no token", true, true),
        ("", true, true),
        // A well-formed token that this key does not verify.
        ("eyJhbGciOiJIUzI1NiJ9.e30.AA", true, false),
    ] {
        let settings = TokenSettings {
            is_required,
            ..settings()
        };
        let is_denied = matches!(authenticate(settings, text), Outcome::Deny(_));
        assert_eq!(is_denied, expected, "{text} {is_required}");
    }
}

#[test]
fn a_secret_can_be_encoded() {
    let secret = [0xfb; 32];
    let token = {
        let signed = format!("{}.e30", URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256"}"#));
        let key = hmac::Key::new(hmac::HMAC_SHA256, &secret);
        let tag = hmac::sign(&key, signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(tag))
    };
    let usual = base64::engine::general_purpose::STANDARD.encode(secret);
    for text in [
        usual.clone() + "\n",
        format!("{}\n{}", &usual[..20], &usual[20..]),
        URL_SAFE_NO_PAD.encode(secret),
    ] {
        let key = TokenKey::decode_secret(&text)
            .and_then(|it| TokenKey::secret(&it))
            .expect("valid");
        assert!(verified_claims(&key, &token).is_some(), "{text}");
    }
    for (text, error) in [("*", KeyError::Base64), ("YWJj", KeyError::Short)] {
        assert_eq!(
            TokenKey::decode_secret(text)
                .and_then(|it| TokenKey::secret(&it))
                .err(),
            Some(error)
        );
    }
}

#[test]
fn short_and_malformed_keys_are_rejected() {
    assert_eq!(TokenKey::secret(b"short").err(), Some(KeyError::Short));
    assert_eq!(TokenKey::public("no key").err(), Some(KeyError::Form));
    let certificate = include_str!("tests/rsa.pub").replace("PUBLIC KEY", "CERTIFICATE");
    assert_eq!(TokenKey::public(&certificate).err(), Some(KeyError::Form));
}

proptest! {
    /// Forged and modified tokens are rejected, and claims of any type cause no panic.
    #[test]
    fn only_validly_signed_tokens_are_accepted(
        text in "[A-Za-z0-9_-]{0,20}(\\.[A-Za-z0-9_-]{0,20}){0,3}",
        name in "(exp|nbf|acl|is_superuser|client_attrs|sub)",
        value in prop::sample::select(vec![
            json!(null), json!(-1), json!(1e300), json!("x"), json!([]), json!({}), json!([{"permission": "allow"}]), json!({"a": [1]}), json!({"a.b": "c"}),
            json!({"pub": ["a/#"]}), json!(true),
        ]),
        at in any::<prop::sample::Index>(),
        letter in prop::sample::select(b"AZaz09-_.".to_vec()),
    ) {
        prop_assert!(!matches!(authenticate(settings(), &text), Outcome::Allow(_)));
        let token = sign(&json!({"alg": "HS256"}), &json!({name: value}));
        _ = authenticate(settings(), &token);
        let good = sign(&json!({"alg": "HS256"}), &json!({"sub": "u"}));
        prop_assert!(matches!(authenticate(settings(), &good), Outcome::Allow(_)));
        let mut changed = good.clone().into_bytes();
        changed[at.index(good.len())] = letter;
        let changed = String::from_utf8(changed).expect("letters");
        let is_accepted = matches!(authenticate(settings(), &changed), Outcome::Allow(_));
        prop_assert_eq!(is_accepted, changed == good, "{}", changed);
    }
}
