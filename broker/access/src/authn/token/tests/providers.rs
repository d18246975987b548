//! Tokens and key sets as identity providers write them.

use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::credentials::token_key::decode;

/// The cause for which a token with these claims is refused; `None`: it is accepted.
fn refusal(settings: TokenSettings, claims: &Value) -> Option<String> {
    let tokens = Tokens::new(TokenKey::secret(SECRET).expect("long enough"), settings);
    let token = sign(&json!({"alg": "HS256"}), claims);
    let auth = AuthRequest {
        username: Some(&token),
        password: Some(token.as_bytes()),
        ..AuthRequest::anonymous()
    };
    let mut progress = Progress::default();
    let outcome = tokens.authenticate(&auth, &mut progress, NOW);
    let is_allowed = matches!(outcome, Ok(Outcome::Allow(_)));
    assert_eq!(is_allowed, progress.cause().is_none(), "{claims}");
    progress.cause().map(ToOwned::to_owned)
}

#[test]
fn a_token_with_an_audience_is_refused_if_none_is_expected() {
    let unexpected = Some("the token names an audience (`aud`), and `verify_claims` expects none");
    for (claims, expected) in [
        (json!({}), None),
        (json!({"aud": null}), None),
        (json!({"aud": "payroll"}), unexpected),
        (json!({"aud": ["payroll"]}), unexpected),
    ] {
        assert_eq!(
            refusal(settings(), &claims).as_deref(),
            expected,
            "{claims}"
        );
    }
}

#[test]
fn the_audience_may_be_a_list() {
    let mismatch = Some("the token's claim `aud` does not match `verify_claims`");
    for (audience, expected) in [
        (json!("mqtt"), None),
        (json!(["mqtt"]), None),
        (json!(["account", "mqtt"]), None),
        (json!("payroll"), mismatch),
        (json!(["payroll", "MQTT", ["mqtt"]]), mismatch),
        (json!([]), mismatch),
        (json!(null), mismatch),
    ] {
        let found = refusal(requiring("aud", "mqtt"), &json!({"aud": audience}));
        assert_eq!(found.as_deref(), expected, "{audience}");
    }
}

#[test]
fn leeway_applies_to_nbf_and_not_to_exp() {
    for (claims, expected) in [
        (json!({"nbf": 1030}), None),
        (
            json!({"nbf": 1031}),
            Some("the token is not valid yet (`nbf`)"),
        ),
        (json!({"exp": 999}), Some("the token has expired (`exp`)")),
        (json!({"exp": 0}), Some("the token has expired (`exp`)")),
    ] {
        let settings = TokenSettings {
            nbf_leeway: Duration::from_secs(30),
            ..settings()
        };
        assert_eq!(refusal(settings, &claims).as_deref(), expected, "{claims}");
    }
}

#[test]
fn null_is_absent_and_an_invalid_claim_is_named() {
    for name in ["acl", "client_attrs", "exp", "is_superuser", "nbf"] {
        assert_eq!(refusal(settings(), &json!({name: null})), None, "{name}");
        assert_eq!(
            refusal(settings(), &json!({name: "x"})),
            Some(format!("the token's claim `{name}` is invalid"))
        );
    }
    for acl in [
        json!({"pub": ["a"], "sub": null}),
        json!([{"permission": "allow", "action": "all", "topic": "a", "qos": null}]),
    ] {
        assert_eq!(refusal(settings(), &json!({"acl": acl})), None, "{acl}");
    }
}

#[test]
fn a_subject_must_be_a_valid_user_name() {
    for subject in [
        json!("a\u{1b}[2J"),
        json!("a\nb"),
        json!("a\0"),
        json!("a\u{9b}"),
        json!(["a"]),
    ] {
        let settings = TokenSettings {
            in_username: true,
            ..settings()
        };
        let found = refusal(settings, &json!({"sub": subject}));
        let expected = Some("the token's claim `sub` is invalid");
        assert_eq!(found.as_deref(), expected, "{subject}");
    }
}

#[test]
fn a_padded_modulus_is_read() {
    let mut set: Value = serde_json::from_slice(include_bytes!("keys.json")).expect("JSON");
    for key in set["keys"].as_array_mut().expect("a list") {
        if let Some(modulus) = key["n"].as_str().and_then(decode) {
            key["n"] = STANDARD.encode(modulus).into();
        }
    }
    let text = set.to_string();
    assert!(text.contains("==\""));
    assert_eq!(KeySet::parse(text.as_bytes()).expect("a set").len(), 4);
}

#[test]
fn unusable_keys_are_reported() {
    let weak = TokenKey::public(include_str!("rsa1024.pub"));
    assert_eq!(weak.err(), Some(KeyError::RsaSize(1024)));
    let set = json!({"keys": [
        {"kty": "RSA", "use": "enc"},
        {"kty": "RSA", "n": URL_SAFE_NO_PAD.encode([0xff; 128]), "e": "AQAB"},
        {"kty": "RSA", "n": "*", "e": "AQAB"},
    ]});
    let set = KeySet::parse(set.to_string().as_bytes()).expect("a set");
    let expected = [
        "keys[1] is an RSA key of 1024 bits; 2048 to 8192 are supported",
        "keys[2] is malformed",
    ];
    assert!(set.is_empty());
    assert_eq!(set.skipped(), expected);
}
