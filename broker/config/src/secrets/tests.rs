//! What is masked, in documents and at every declared key.

use serde_json::json;

use super::*;
use crate::decoder::Decoder;
use crate::document::parse_value;
use crate::field::Section;
use crate::{Config, Key, Origin, keys, takes_file};

/// The names of the keys that take free text which is neither a secret nor a path.
const PUBLIC: &str = "acl_claim_name acl_rule_attribute advertise all_attribute allowed_origins alpn_protocols attribute auth_source \
    base_dn check_origins ciphers claims_contain collection dead_letter_topic data_dir dest_topic dispatch_strategy endpoint excludes \
    expression filter group is_match is_superuser_attribute key_expression listeners mountpoint mqtt_path name \
    ocsp_responder password_attribute precondition prefix proxy_address_header proxy_port_header public_key \
    publish_attribute query rack re response_information rules seeds seeds_srv sentinel sentinel_username server \
    server_id server_reference server_uri set_as_attr source_topic subscribe_attribute supported_subprotocols tags topic \
    topic_filter trace_topics url username username_attribute verify_claims zone \
    administrator_roles clientid dashboard_url issuer role_claim scopes viewer_roles";

/// Whether an effective value shows `hush` if `key` is set to `text`; `None` if it takes no free text.
fn shows(key: &Key, text: &str) -> Option<bool> {
    let value = match key.kind.as_str() {
        // Streams and queues have fixed fields, none of them for a server.
        _ if key.path.ends_with(".declared.<id>") => return None,
        kind if kind.starts_with("an object of strings") || kind == "an object" => {
            json!({"token": text})
        }
        kind if kind == "text" || kind.ends_with("of: text") => json!(text),
        _ => return None,
    };
    let tree = key
        .path
        .rsplit('.')
        .fold(value, |value, name| match name.strip_suffix("[]") {
            Some(name) => json!({name: [value]}),
            None if name == "<gateway>" => json!({"stomp": value}),
            // A valid name, and the kind of listener that has the most options.
            None if name.starts_with('<') => json!({"wss": value}),
            None => json!({name: value}),
        });
    let mut decoder = Decoder::new(Vec::new);
    let fields = decoder.fields(parse_value(&tree.to_string(), &Origin::Default).ok());
    <Config as Section>::read(fields, &mut decoder);
    let has = |part: &str| decoder.values.iter().any(|it| it.text.contains(part));
    assert!(has("hush") || has(REDACTED), "`{}` was not read", key.path);
    Some(has("hush"))
}

#[test]
fn every_key_with_free_text_is_masked_or_known_to_be_public() {
    let is_leaking = |key: &Key| {
        let (parent, name) = key.path.rsplit_once('.').unwrap_or(("", &key.path));
        let is_public = takes_file(parent, name) || PUBLIC.split(' ').any(|it| it == name);
        !is_public && shows(key, "hush") == Some(true)
    };
    let leaking: Vec<_> = keys()
        .into_iter()
        .filter(is_leaking)
        .map(|key| key.path)
        .collect();
    assert!(
        leaking.is_empty(),
        "declare as `Secret`, or add to `PUBLIC`: {leaking:?}"
    );
}

#[test]
fn no_key_shows_the_credentials_of_a_url() {
    let mut checked = 0;
    for key in keys() {
        for url in ["https://u:hush@h/", "https://h/?a=1&api_key=hush"] {
            let is_shown = shows(&key, url);
            assert_ne!(is_shown, Some(true), "{}", key.path);
            checked += usize::from(is_shown.is_some());
        }
    }
    assert!(checked > 200, "{checked}");
}

#[test]
fn secrets_are_hidden_and_restored() {
    let document = json!({
        "password": 1234,
        "url": "http://ada:pw@db/x",
        "dsn": "postgres://ada:p/w@db/x",
        "path": "/a?db=1&sig=s&token=${token}&code=c",
        "server": "db:5432",
        "key": "k",
        "description": "https://wiki.example/?p=42",
        "headers": {"X-Functions-Key": "k", "Authorization": "Bearer b", "accept": "a@b"},
        "body": {"password": "${password}", "appKey": "${a}k${b}"},
        "secret_access_key": "file:///run/key",
        "ssl": {"keyfile": "Bag Attributes\n-----BEGIN PRIVATE KEY-----"},
        "credentials": {"id": "k"},
    });
    let mut shown = redacted(&document);
    let expected = json!({
        "password": REDACTED,
        "url": REDACTED,
        "dsn": REDACTED,
        "path": "/a?db=1&sig=******&token=${token}&code=******",
        "server": "db:5432",
        "key": "k",
        "description": "https://wiki.example/?p=42",
        "headers": {"X-Functions-Key": REDACTED, "Authorization": REDACTED, "accept": "a@b"},
        "body": {"password": "${password}", "appKey": REDACTED},
        "secret_access_key": "file:///run/key",
        "ssl": {"keyfile": REDACTED},
        "credentials": {"id": REDACTED},
    });
    assert_eq!(shown, expected);
    restore_secrets(&mut shown, &document);
    assert_eq!(shown, document);
}
