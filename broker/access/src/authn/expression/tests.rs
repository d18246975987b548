//! Tests of expression evaluation and syntax errors.

use proptest::prelude::*;
use shard_engine::{Certificate, ClientAttributes};

use super::*;

fn matches(text: &str) -> bool {
    let certificate = Certificate {
        common_name: "gw-7".into(),
        subject: "CN=gw-7,O=Example".into(),
        alternative_names: ["gw-7.example".into(), "gw-7".into()].into(),
        fingerprint: "0af1".into(),
    };
    let mut attributes = ClientAttributes::default();
    assert!(attributes.set("site-1", "north") && attributes.set("name", "gw-7"));
    let auth = AuthRequest {
        client: "gw-7",
        peer: "[::ffff:10.1.2.3]:5".parse().expect("valid"),
        listener: "ssl:default",
        certificate: Some(&certificate),
        attributes: Some(&attributes),
        ..AuthRequest::anonymous()
    };
    let expression = Expression::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    expression.matches(&auth)
}

#[test]
fn expressions_evaluate_client_properties() {
    for (text, expected) in [
        ("clientid == 'gw-7'", true),
        ("clientid == 'gw'", false),
        ("clientid!='gw'", true),
        ("clientid ~ 'gw-[0-9]+'", true),
        ("clientid ~ 'gw'", false),
        ("clientid == cert_common_name", true),
        ("clientid != cert_common_name", false),
        ("username == ''", true),
        // Two missing values are not equal.
        ("username == username", false),
        ("cert_subject ~ '.*,O=Example'", true),
        ("cert_fingerprint in ('0af0', '0af1')", true),
        // Any one alternative name may match.
        ("cert_san == 'gw-7.example'", true),
        ("cert_san != 'gw-7.example'", false),
        ("cert_san ~ '.*[.]example'", true),
        ("cert_san == 'gw-7.example,gw-7'", false),
        ("cert_san == ''", false),
        ("clientid == cert_san", true),
        ("cert_san == listener", false),
        ("protocol in (\"3.1.1\", '5.0')", true),
        ("protocol == '3.1'", false),
        ("listener in ('tcp:default')", false),
        ("peerhost == '10.1.2.3'", true),
        ("peerhost != '::ffff:a01:203'", false),
        ("peerhost != '10.0.0.0/8'", false),
        ("peerhost in ('192.0.2.1', '10.0.0.0/8')", true),
        ("peerhost in ('10.1.2.4')", false),
        ("not listener == 'ssl:default'", false),
        ("not not listener == 'ssl:default'", true),
        ("client_attrs.site-1 == 'north'", true),
        ("client_attrs.site-1 in ('south', 'east')", false),
        ("clientid == client_attrs.name", true),
        ("client_attrs.missing == ''", true),
        ("client_attrs.missing == client_attrs.missing", false),
        // `and` has higher precedence than `or`.
        (
            "clientid == 'gw-7' or clientid == 'x' and clientid == 'y'",
            true,
        ),
        (
            "(clientid == 'gw-7' or clientid == 'x') and clientid == 'y'",
            false,
        ),
        ("not clientid == 'x' and clientid == 'y'", false),
        ("clientid == 'it\"s' or clientid == \"it's\"", false),
    ] {
        assert_eq!(matches(text), expected, "{text}");
    }
}

#[test]
fn referenced_attributes_are_listed() {
    let text = "not (client_attrs.a == 'x' or client_attrs.b == client_attrs.c) and clientid ~ 'd'";
    let expression = Expression::parse(text).expect("valid");
    assert_eq!(expression.attributes(), ["a", "b", "c"]);
}

#[test]
fn invalid_expressions_are_reported() {
    for (text, expected) in [
        ("", "expected a client property, found the end"),
        (
            "clientid",
            "expected `==`, `!=`, `~` or `in`, found the end",
        ),
        (
            "clientid == gw",
            "unknown client property `gw`; supported are `cert_common_name`, `cert_fingerprint`, `cert_san`, `cert_subject`, `clientid`, `listener`, `peerhost`, `protocol`, `username` and `client_attrs.<name>`",
        ),
        ("clientid = 'gw'", "unexpected `=`"),
        (
            "clientid == 'gw",
            "a string that begins with ' is not closed",
        ),
        (
            "clientid == 'a' clientid",
            "expected `and`, `or` or the end, found `clientid`",
        ),
        (
            "(clientid == 'a'",
            "expected `and`, `or` or `)`, found the end",
        ),
        (
            "clientid ~ username",
            "expected a quoted string, found `username`",
        ),
        (
            "peerhost in ('x')",
            "'x' is neither an address nor a network",
        ),
        (
            "peerhost != 'localhost'",
            "'localhost' is neither an address nor a network",
        ),
        (
            "clientid in 'x'",
            "expected `(` and a list of strings, found 'x'",
        ),
        (
            "clientid ~ '('",
            "`(` is not a usable regular expression: unclosed group",
        ),
    ] {
        let error = Expression::parse(text).expect_err(text);
        assert_eq!(error.to_string(), expected, "{text}");
    }
    let deep = ["(".repeat(100_000), "clientid == 'a'".to_owned()].concat();
    assert!(Expression::parse(&deep).is_err());
    assert!(Expression::parse(&"not ".repeat(100_000)).is_err());
}

proptest! {
    #[test]
    fn parsing_never_panics(text in "(not|and|or|in|clientid|peerhost|'a'|\"|'|==|!=|~|[(), \u{fc}]){0,20}") {
        _ = Expression::parse(&text);
    }
}
