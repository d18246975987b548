//! What attributes clients get.

use proptest::prelude::*;
use serde_json::json;
use shard_engine::Certificate;

use super::*;

/// What a client gets that is called `acme-7` and has proved to be `Eve@acme`.
fn text(expression: &str) -> Result<Option<String>, String> {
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
    let made = rules.proved(&auth, &progress, &grant);
    Ok(made.find("it").map(ToOwned::to_owned))
}

fn auth<'a>(client: &'a str, username: &'a str) -> AuthRequest<'a> {
    AuthRequest {
        client,
        username: Some(username),
        password: Some(b"x"),
        peer: ([192, 0, 2, 1], 5).into(),
        ..AuthRequest::nobody()
    }
}

#[test]
fn texts_are_made_of_what_is_known() {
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
            text(expression),
            Ok(Some(expected.to_owned())),
            "{expression}"
        );
    }
}

#[test]
fn what_lacks_something_is_none() {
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
        assert_eq!(text(expression), Ok(None), "{expression}");
    }
}

#[test]
fn a_mistake_is_told() {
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
        assert_eq!(text(expression), Err(expected.to_owned()), "{expression}");
    }
    for (expression, begins) in [
        ("zone", "unknown client property `zone`"),
        ("f(x)", "unknown function `f`"),
    ] {
        let error = text(expression).expect_err("wrong");
        assert!(error.starts_with(begins), "{error}");
    }
    assert!(text(&"lower(".repeat(40)).is_err_and(|error| error == "it is nested too deeply"));
    assert!(AttributeRules::default().add("a.b", "clientid").is_err());
}

#[test]
fn a_client_with_another_id_has_what_goes_with_that() {
    let mut rules = AttributeRules::default();
    rules.add("client", "clientid").expect("valid");
    let grant = Grant {
        client_id: Some("acme-7".into()),
        ..Grant::default()
    };
    let made = rules.proved(&auth("globex-1", "eve"), &Progress::default(), &grant);
    assert_eq!(made.find("client"), Some("acme-7"));
}

#[test]
fn what_nobody_has_proved_is_no_user_name_and_what_was_brought_counts_more() {
    let mut rules = AttributeRules::default();
    for (name, expression) in [("user", "username"), ("client", "clientid")] {
        rules.add(name, expression).expect("valid");
    }
    let mut brought = ClientAttributes::default();
    assert!(brought.set("client", "other"));
    let auth = auth("c", "eve");
    let made = |auth: &AuthRequest<'_>, grant: &Grant| {
        let made = rules.proved(auth, &Progress::default(), grant);
        let [user, client] = ["user", "client"].map(|name| made.find(name).map(ToOwned::to_owned));
        (user.unwrap_or_default(), client.unwrap_or_default())
    };
    let (nobody, pair) = (Grant::default(), |a: &str, b: &str| {
        (a.to_owned(), b.to_owned())
    });
    assert_eq!(made(&auth, &nobody), pair("", "c"));
    let named = AuthRequest {
        is_named: true,
        ..auth
    };
    assert_eq!(made(&named, &nobody), pair("eve", "c"));
    let grant = Grant {
        is_user: true,
        username: Some("alice".into()),
        attributes: brought,
        ..Grant::default()
    };
    assert_eq!(made(&auth, &grant), pair("alice", "other"));
    let claimed = rules.claimed(&auth);
    assert_eq!(claimed.find("user"), Some("eve"), "for those who are asked");
}

proptest! {
    /// Whatever somebody writes is a formula or a mistake, and whatever a client says gives an attribute or none.
    #[test]
    fn any_text_is_a_formula_or_a_mistake(
        expression in "[a-z_.]{0,12}|((lower|nth|tokens|concat|iif|substr|str_eq|hash)\\(|'[^']{0,3}'|clientid|[0-9]|,|\\)| ){0,12}",
        client in any::<String>(),
    ) {
        let mut rules = AttributeRules::default();
        if rules.add("it", &expression).is_ok() {
            let made = rules.claimed(&auth(&client, &client));
            prop_assert!(made.find("it").is_none_or(|text| !text.is_empty()));
        }
    }
}

#[test]
fn what_a_client_states_without_proof_is_found_in_any_part_of_an_expression() {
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
