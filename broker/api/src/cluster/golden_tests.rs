//! Golden samples of 0.3.0: the headers of a forwarded request, and the accounts that nodes replicate.

use axum::body::Body;
use axum::extract::Request;
use broker_control::FromNode;
use serde_json::{from_value, json};

use super::call::{caller, write_caller};
use crate::auth::{Caller, Role, Scope, StoredKey, User};

/// A caller with this role, and its header.
fn sample(role: Role) -> (Caller, &'static str) {
    let mut caller = Caller::user("jürgen", role, Caller::PREAUTHENTICATED);
    (caller.is_user, caller.is_replicated) = (false, false);
    let header = match role {
        Role::Administrator => {
            (caller.is_user, caller.is_replicated, caller.hash) = (true, true, [0xab; 32]);
            r#"["j\u00fcrgen","administrator",[],true]"#
        }
        Role::Publisher => r#"["j\u00fcrgen","publisher",[],false]"#,
        Role::Viewer => {
            caller.scopes = Scope::ALL.into_iter().collect();
            concat!(
                r#"["j\u00fcrgen","viewer",["access_control","audit","cluster_operations","#,
                r#""connections","data_integration","gateways","license","monitoring","#,
                r#""publish","system"],false]"#,
            )
        }
    };
    (caller, header)
}

#[test]
fn forwarded_callers_match_their_samples() {
    for (sent, header) in Role::ALL.map(sample) {
        let mut request = Request::new(Body::empty());
        write_caller(Some(&sent), request.headers_mut()).unwrap();
        assert_eq!(request.headers()["skein-caller"], header);
        let credential = request
            .headers()
            .get("skein-credential")
            .map(|it| it.to_str().unwrap().to_owned());
        assert_eq!(credential, sent.is_replicated.then(|| "ab".repeat(32)));
        assert!(
            caller(&request).is_none(),
            "only a node may name the caller"
        );
        request.extensions_mut().insert(FromNode);
        let fields = |it: Caller| (it.name, it.role, it.scopes, it.is_user, it.hash);
        assert_eq!(caller(&request).map(fields), Some(fields(sent)));
    }
}

#[test]
fn a_forwarded_tenant_key_matches_its_sample() {
    let (mut sent, _) = sample(Role::Publisher);
    sent.tenant = Some("acme".into());
    let mut request = Request::new(Body::empty());
    write_caller(Some(&sent), request.headers_mut()).unwrap();
    let header = r#"["j\u00fcrgen","publisher",[],false,"acme"]"#;
    assert_eq!(request.headers()["skein-caller"], header);
    request.extensions_mut().insert(FromNode);
    assert_eq!(caller(&request).unwrap().tenant, sent.tenant);
}

/// The previous release refuses an account with any other field.
#[test]
fn replicated_accounts_match_their_samples() {
    let user = json!({
        "password_hash": "$plain$x", "role": "viewer", "description": "night shift",
        "token_secret": "00ff", "logged_out": ["ff00"],
    });
    assert_eq!(json!(from_value::<User>(user.clone()).unwrap()), user);
    let key = json!({
        "secret_hash": "00ff", "enable": false, "role": "viewer", "scopes": ["audit"],
        "expired_at": "2030-01-01T00:00:00Z", "desc": "export", "created_at": "2026-01-01T00:00:00Z",
    });
    let mut of_tenant = key.clone();
    of_tenant["tenant"] = json!("acme");
    for key in [key, of_tenant] {
        assert_eq!(json!(from_value::<StoredKey>(key.clone()).unwrap()), key);
    }
}
