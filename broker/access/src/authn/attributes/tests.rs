//! Tests of attribute formulas.

use proptest::prelude::*;
use serde_json::json;
use shard_engine::Certificate;

use super::*;

/// Evaluates `expression` for the client `acme-7`, authenticated as `Eve@acme`.
fn evaluate(expression: &str) -> Result<Option<String>, String> {
    let mut rules = AttributeRules::default();
    rules.add("first", "clientid").expect("valid");
    let added = rules.add("it", expression);
    added.map_err(|error| error.to_string())?;
    let certificate = Certificate {
        common_name: "gw-7".into(),
        subject: "CN=gw-7,O=Example".into(),
        alternative_names: ["gw-7.example".into(), "10.0.0.7".into()].into(),
        fingerprint: "0af1".into(),
    };
    let properties = [
        ("site".into(), "north".into()),
        ("site".into(), "south".into()),
    ];
    let auth = AuthRequest {
        certificate: Some(&certificate),
        user_properties: &properties,
        ..auth("acme-7", "Eve@acme")
    };
    let claims = json!({"sub": "eve", "org": {"id": 7, "tags": ["a"]}});
    let mut progress = Progress::default();
    progress.claims = claims.as_object().cloned();
    let grant = Grant {
        is_user: true,
        ..Grant::default()
    };
    let computed = rules.verified(&auth, &progress, &grant);
    Ok(computed.find("it").map(ToOwned::to_owned))
}

fn auth<'a>(client: &'a str, username: &'a str) -> AuthRequest<'a> {
    AuthRequest {
        client,
        username: Some(username),
        password: Some(b"x"),
        peer: ([192, 0, 2, 1], 5).into(),
        ..AuthRequest::anonymous()
    }
}

#[test]
fn formulas_evaluate_client_properties() {
    for (expression, expected) in [
        ("clientid", "acme-7"),
        ("username", "Eve@acme"),
        ("cn", "gw-7"),
        ("dn", "CN=gw-7,O=Example"),
        ("cert_common_name", "gw-7"),
        ("cert_fingerprint", "0af1"),
        ("cert_san", "gw-7.example,10.0.0.7"),
        ("nth(2, tokens(cert_san, ','))", "10.0.0.7"),
        ("peerhost", "192.0.2.1"),
        ("listener", "tcp:default"),
        ("user_property.site", "north"),
        ("client_attrs.first", "acme-7"),
        (" 'a b' ", "a b"),
        ("nth(1, tokens(clientid, '-'))", "acme"),
        ("nth(2,tokens(username,'.@'))", "acme"),
        ("nth(2, split(dn, ',O='))", "Example"),
        ("nth(1, regex_extract(clientid, '-([0-9]+)$'))", "7"),
        ("concat(lower(username), '/', upper('x'))", "eve@acme/X"),
        ("concat(['a', 'b'])", "ab"),
        ("coalesce(user_property.none, 'other')", "other"),
        (
            "iif(str_eq(user_property.none, ''), 'none', 'some')",
            "none",
        ),
        (
            "iif(regex_match(clientid, '^acme'), 'ours', 'theirs')",
            "ours",
        ),
        ("iif(user_property.none, 'there', 'missing')", "missing"),
        ("substr(clientid, 5)", "7"),
        ("substr(clientid, 0, 4)", "acme"),
        ("rm_prefix(clientid, 'acme-')", "7"),
        ("rm_prefix(clientid, 'x')", "acme-7"),
        ("trim(' x ')", "x"),
        ("hash(md5, 'a')", "0cc175b9c0f1b6a831c399e269772661"),
        ("jwt_value(password, 'sub')", "eve"),
        ("jwt_value(password, 'org.id')", "7"),
    ] {
        assert_eq!(
            evaluate(expression),
            Ok(Some(expected.to_owned())),
            "{expression}"
        );
    }
}

#[test]
fn a_missing_or_oversized_value_sets_no_attribute() {
    for expression in [
        "user_property.none",
        "concat('a', user_property.none)",
        "nth(3, tokens(clientid, '-'))",
        "nth(1, regex_extract(clientid, 'x(.)'))",
        "jwt_value(password, 'org.tags')",
        "jwt_value(password, 'org.name')",
        "substr(clientid, 9)",
        "''",
        "concat(dn, dn, dn, dn, dn, dn, dn, dn, dn, dn, dn, dn, dn, dn, dn, dn)",
    ] {
        assert_eq!(evaluate(expression), Ok(None), "{expression}");
    }
}

#[test]
fn invalid_formulas_are_reported() {
    for (expression, expected) in [
        (
            "",
            "expected a quoted string, a property or a function, found the end",
        ),
        ("clientid x", "expected the end, found `x`"),
        (
            "tokens(clientid, '-')",
            "expected a single string, as in `nth(1, ...)`, found `tokens(clientid, '-')`",
        ),
        (
            "nth(1, clientid)",
            "expected `tokens`, `split` or `regex_extract`, found `clientid)`",
        ),
        ("nth(0, tokens(clientid, '-'))", "`nth` counts from 1"),
        (
            "nth(x, tokens(clientid, '-'))",
            "expected a number, found `x, tokens(clientid, '-'))`",
        ),
        ("lower(clientid", "expected `)`, found the end"),
        ("'a", "a string that begins with ' is not closed"),
        (
            "hash(crc, 'a')",
            "the first argument of `hash` must be one of md5, sha1, sha256, sha512",
        ),
        (
            "nth(1, regex_extract(clientid, '('))",
            "'(' is not a valid regular expression: unclosed group",
        ),
    ] {
        assert_eq!(
            evaluate(expression),
            Err(expected.to_owned()),
            "{expression}"
        );
    }
    for (expression, begins) in [
        ("zone", "unknown client property `zone`"),
        ("f(x)", "unknown function `f`"),
    ] {
        let error = evaluate(expression).expect_err("invalid");
        assert!(error.starts_with(begins), "{error}");
    }
    assert!(evaluate(&"lower(".repeat(40)).is_err_and(|error| error == "it is nested too deeply"));
    assert!(AttributeRules::default().add("a.b", "clientid").is_err());
}

#[test]
fn attributes_use_the_overridden_client_id() {
    let mut rules = AttributeRules::default();
    rules.add("client", "clientid").expect("valid");
    let grant = Grant {
        client_id: Some("acme-7".into()),
        ..Grant::default()
    };
    let computed = rules.verified(&auth("globex-1", "eve"), &Progress::default(), &grant);
    assert_eq!(computed.find("client"), Some("acme-7"));
}

#[test]
fn unverified_user_names_are_ignored_and_granted_attributes_win() {
    let mut rules = AttributeRules::default();
    for (name, expression) in [("user", "username"), ("client", "clientid")] {
        rules.add(name, expression).expect("valid");
    }
    let mut granted = ClientAttributes::default();
    assert!(granted.set("client", "other"));
    let auth = auth("c", "eve");
    let computed = |auth: &AuthRequest<'_>, grant: &Grant| {
        let computed = rules.verified(auth, &Progress::default(), grant);
        let [user, client] =
            ["user", "client"].map(|name| computed.find(name).map(ToOwned::to_owned));
        (user.unwrap_or_default(), client.unwrap_or_default())
    };
    let (anonymous, pair) = (Grant::default(), |a: &str, b: &str| {
        (a.to_owned(), b.to_owned())
    });
    assert_eq!(computed(&auth, &anonymous), pair("", "c"));
    let named = AuthRequest {
        is_name_verified: true,
        ..auth
    };
    assert_eq!(computed(&named, &anonymous), pair("eve", "c"));
    let grant = Grant {
        is_user: true,
        username: Some("alice".into()),
        attributes: granted,
        ..Grant::default()
    };
    assert_eq!(computed(&auth, &grant), pair("alice", "other"));
    let claimed = rules.claimed(&auth);
    assert_eq!(claimed.find("user"), Some("eve"), "before authentication");
}

proptest! {
    /// Parsing and evaluation never panic, and an attribute is never empty.
    #[test]
    fn arbitrary_formulas_never_panic(
        expression in "[a-z_.]{0,12}|((lower|nth|tokens|concat|iif|substr|str_eq|hash)\\(|'[^']{0,3}'|clientid|[0-9]|,|\\)| ){0,12}",
        client in any::<String>(),
    ) {
        let mut rules = AttributeRules::default();
        if rules.add("it", &expression).is_ok() {
            let computed = rules.claimed(&auth(&client, &client));
            prop_assert!(computed.find("it").is_none_or(|text| !text.is_empty()));
        }
    }
}

#[test]
fn unverified_input_is_detected_anywhere_in_a_formula() {
    for (expression, is_chosen) in [
        ("nth(1, tokens(username, '-'))", false),
        ("coalesce(jwt_value(password, 'org'), cn, listener)", false),
        ("lower(client_attrs.user)", false),
        ("nth(1, tokens(clientid, '-'))", true),
        ("coalesce(cn, user_property.tenant)", true),
        ("iif(str_eq(protocol, '5.0'), 'a', 'b')", true),
        ("iif(cn, cn, substr(clientid, 0, 4))", true),
        ("concat(username, hash(sha256, client_attrs.site))", true),
    ] {
        let mut rules = AttributeRules::default();
        for (name, expression) in [
            ("user", "username"),
            ("site", "user_property.site"),
            ("tenant", expression),
        ] {
            rules.add(name, expression).expect("valid");
        }
        assert_eq!(rules.is_client_chosen("tenant"), is_chosen, "{expression}");
    }
}

#[test]
fn a_users_tenant_is_known_only_if_nothing_else_decides_it() {
    for (expression, is_known) in [
        ("nth(1, tokens(username, '-'))", true),
        ("nth(1, tokens(client_attrs.name, '-'))", true),
        ("coalesce(client_attrs.site, 'acme')", false),
        ("coalesce(client_attrs.of_backend, 'acme')", false),
        ("iif(str_eq(peerhost, '10.0.0.1'), 'globex', 'acme')", false),
    ] {
        let mut rules = AttributeRules::default();
        rules.add("name", "lower(username)").expect("valid");
        rules.add("site", "listener").expect("valid");
        rules.add("tenant", expression).expect("valid");
        rules.set_tenant("tenant");
        assert_eq!(rules.is_tenant_from_username(), is_known, "{expression}");
        if is_known {
            assert!(rules.is_user_of_tenant("acme-1", "acme"));
            assert!(!rules.is_user_of_tenant("acme2-1", "acme"));
        }
    }
}
