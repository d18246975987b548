//! Secrets that are written into authenticators and ACL sources.
#![allow(clippy::unwrap_used, reason = "a test that can't set up fails")]

use broker_config::{LoadError, Loaded, load};
use serde_json::{Value, json};

fn with_chain(chain: &Value) -> Result<Loaded, LoadError> {
    load(
        None,
        [("SKEIN__AUTHENTICATION".to_owned(), chain.to_string())],
    )
}

#[test]
fn inline_secrets_are_in_force_and_in_no_effective_value() {
    let key = "-----BEGIN PRIVATE KEY-----\nhush\n-----END PRIVATE KEY-----";
    let chain = json!([
        {"mechanism": "jwt", "secret": "hush"},
        {"backend": "mysql", "database": {"password": "hush", "ssl": true, "certfile": "a.pem", "keyfile": key}},
        {"backend": "ldap", "ldap": {"base_dn": "dc=a", "password": "hush"}},
    ]);
    let loaded = with_chain(&chain).unwrap();
    assert_eq!(
        loaded.config.authentication[1].database.password.expose(),
        "hush"
    );
    assert!(!format!("{:?}", loaded.values).contains("hush"));
    assert_eq!(json!(loaded.access_lists.authenticators), chain);
}

#[test]
fn a_mask_is_no_secret_and_a_password_has_one_source() {
    for (entry, why) in [
        (
            json!({"mechanism": "jwt", "secret": "******"}),
            "give the secret itself",
        ),
        (
            json!({"mechanism": "jwt", "secret": "a", "secret_file": "b"}),
            "only one of them",
        ),
        (
            json!({"backend": "mysql", "database": {"password": "a", "password_file": "b"}}),
            "together with `database.password_file`",
        ),
    ] {
        let error = with_chain(&json!([entry])).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}
