//! Tests of keys with scopes.

use broker_api::{Scope, document};
use serde_json::{Value, json};

use super::harness::start_with_clients;

/// Routes that need no scope.
const UNSCOPED: [&str; 11] = [
    "/api_key_scopes",
    "/current_user",
    "/error_codes",
    "/load_rebalance/availability_check",
    "/login",
    "/logout",
    "/setup",
    "/sso",
    "/sso/callback",
    "/sso/login",
    "/status",
];

/// Routes that can grant full access, and so need a key without scopes.
const ACCOUNTS: [&str; 6] = [
    "/api_key",
    "/api_key/{name}",
    "/setup_links",
    "/users",
    "/users/{username}",
    "/users/{username}/change_pwd",
];

#[tokio::test]
async fn a_scoped_key_reaches_only_its_routes() {
    let broker = start_with_clients().await;
    let document = serde_json::to_value(document()).unwrap();
    let mut used = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let scope = operation["security"][0]["api_key"][0].as_str();
            // Removing a tenant deletes API keys.
            let is_account = ACCOUNTS.contains(&path.as_str())
                || path == "/tenants/{name}" && method == "delete";
            assert_eq!(
                scope.is_none(),
                is_account || UNSCOPED.contains(&path.as_str()),
                "{path}"
            );
            used.extend(scope);
            for known in Scope::ALL.map(Scope::name) {
                let (method, path) = (method.to_uppercase(), format!("/api/v5{path}"));
                let pair = format!("{known}:five");
                // The path parameters and the body name nothing that exists.
                let (status, body) = broker.request(&pair, &method, &path, "!").await;
                // An MQTT connection can do what several scopes permit.
                let needs_all = is_account || path == "/api/v5/mqtt/client";
                // A request publishes and reads, and a removal deletes users and messages, so one scope is not enough.
                let needs_two = [
                    "/api/v5/request",
                    "/api/v5/request/{id}",
                    "/api/v5/devices/remove/bulk",
                ];
                let needs_more = needs_all || needs_two.contains(&path.as_str());
                let is_open = !needs_more && scope.is_none_or(|scope| scope == known);
                let context = format!("{method} {path} with {known}: {status} {body}");
                assert_eq!(status == 403, !is_open, "{context}");
                if !is_open {
                    let problem: Value = serde_json::from_str(&body).unwrap();
                    assert_eq!(problem["code"], "API_KEY_NOT_ALLOW", "{context}");
                }
            }
        }
    }
    for scope in ["connections", "monitoring", "system"] {
        assert!(used.contains(&scope), "{scope}");
    }
}

#[tokio::test]
async fn scopes_are_listed_and_apply_to_tokens() {
    let broker = start_with_clients().await;
    let scopes = broker.get("/api_key_scopes").await;
    assert_eq!(scopes.as_array().unwrap().len(), Scope::ALL.len());
    for (method, path, status) in [
        ("GET", "/metrics", 200),
        ("GET", "/log/level", 403),
        ("PUT", "/store/checkpoints", 403),
        ("GET", "/api/v5/openapi.json", 200),
        ("GET", "/api/v5/nothing", 404),
    ] {
        let found = broker.request("monitoring:five", method, path, "").await;
        assert_eq!(found.0, status, "{path}: {}", found.1);
    }
    let login = r#"{"username": "monitoring", "password": "five"}"#;
    let issued = broker.json("POST", "/login", login).await.1;
    assert_eq!(issued["scopes"], json!(["monitoring"]));
    let header = format!("Bearer {}", issued["token"].as_str().unwrap());
    for (path, status) in [("/api/v5/stats", 200), ("/api/v5/clients", 403)] {
        let found = broker.request_as(&header, "GET", path, "").await;
        assert_eq!(found.0, status, "{path}");
    }
}
