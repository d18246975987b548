//! Tests of authentication, roles and the audit log.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_api::document;
use broker_config::{Effective, Origin};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::harness::{Broker, start, start_with_clients};
use super::shards::Shards;

/// The method and path of every documented operation.
fn operations() -> Vec<(String, String)> {
    let document = serde_json::to_value(document()).unwrap();
    let paths = document["paths"].as_object().unwrap();
    let operations = paths.iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().unwrap().keys();
        methods.map(move |method| (method.to_uppercase(), format!("/api/v5{path}")))
    });
    operations.collect()
}

#[tokio::test]
async fn only_public_routes_respond_without_a_valid_key() {
    let broker = start_with_clients().await;
    let mut paths = operations();
    assert!(paths.len() > 10);
    for (method, path) in [
        ("GET", "/api/v5/openapi.json"),
        ("GET", "/api/v5/nothing"),
        ("GET", "/api/v5"),
        ("GET", "/cluster"),
        ("GET", "/metrics"),
        ("GET", "/log/level"),
        ("PUT", "/log/level"),
        ("PUT", "/config/reload"),
        ("PUT", "/store/checkpoints"),
    ] {
        paths.push((method.to_owned(), path.to_owned()));
    }
    for (number, (method, path)) in paths.iter().enumerate() {
        // Failed attempts are limited per name.
        let names = ["", "ada:two", "old:four", "nobody:one"].map(str::to_owned);
        let wrong = names.into_iter().take(if number < 5 { 4 } else { 1 });
        for pair in wrong.chain([format!("nobody{number}:one")]) {
            let (status, body) = broker.request(&pair, method, path, "{}").await;
            match path.as_str() {
                "/api/v5/load_rebalance/availability_check" | "/api/v5/status" => {
                    assert_eq!(status, 200, "{body}");
                }
                "/api/v5/setup" if method == "GET" => assert_eq!(body, r#"{"required":true}"#),
                "/api/v5/sso" => assert_eq!(body, r#"{"enable":false}"#),
                "/api/v5/sso/login" => assert_eq!(status, 404, "{body}"),
                // The body lacks the credentials.
                "/api/v5/login" | "/api/v5/setup" | "/api/v5/sso/callback" => {
                    assert_eq!(status, 400, "{body}");
                }
                _ => {
                    assert_eq!(status, 401, "{method} {path} with {pair:?}: {body}");
                    assert!(body.contains("BAD_API_KEY_OR_SECRET"), "{body}");
                }
            }
        }
    }
    assert_eq!(broker.request("", "GET", "/nothing", "").await.0, 404);
    assert_eq!(broker.request("", "GET", "/api-docs", "").await.0, 200);
    for (path, known) in [("/status", "version"), ("/api/v5/status", "\"node\"")] {
        for (pair, is_shown) in [("", false), ("ada:two", false), ("vic:two", true)] {
            let (status, body) = broker.request(pair, "GET", path, "").await;
            assert_eq!((status, body.contains(known)), (200, is_shown), "{body}");
        }
    }
    for (pair, path) in [("ada:one", "/log/level"), ("vic:two", "/metrics")] {
        assert_eq!(broker.request(pair, "GET", path, "").await.0, 200, "{path}");
    }
}

#[tokio::test]
async fn secrets_of_the_configuration_are_for_administrators() {
    let broker = start_with_clients().await;
    let value = |path: &str, text: &str| Effective {
        path: path.to_owned(),
        text: text.to_owned(),
        origin: Origin::Default,
    };
    broker.control.set_config(
        broker.control.broker().started_config(),
        vec![
            value("opentelemetry.headers", "{authorization = \"Bearer abc\"}"),
            value(
                "opentelemetry.endpoint",
                "\"https://me:abc@host/a?key=abc\"",
            ),
            value("statsd.prefix", "skein"),
        ],
    );
    let configs = "/api/v5/configs";
    let (_, whole) = broker.request("ada:one", "GET", configs, "").await;
    assert_eq!(whole.matches("abc").count(), 2, "{whole}");
    assert!(!whole.contains("Bearer"), "{whole}");
    let (_, seen) = broker.request("vic:two", "GET", configs, "").await;
    assert!(!seen.contains("abc"), "{seen}");
    let endpoint = "\"https://***@host/a?***\"";
    assert!(
        seen.contains(endpoint) && seen.contains("\"skein\""),
        "{seen}"
    );
}

#[tokio::test]
async fn a_token_has_the_rights_of_its_key_until_logout() {
    let broker = start_with_clients().await;
    let wrong = r#"{"username": "vic", "password": "one"}"#;
    let refused = (401, "BAD_USERNAME_OR_PWD".to_owned());
    assert_eq!(broker.code("POST", "/login", wrong).await, refused);
    let right = r#"{"username": "vic", "password": "two"}"#;
    let (status, issued) = broker.json("POST", "/login", right).await;
    assert_eq!((status, &issued["role"]), (200, &json!("viewer")));
    let header = format!("Bearer {}", issued["token"].as_str().unwrap());
    let clients = "/api/v5/clients";
    for (header, method, path, expected) in [
        (header.as_str(), "GET", clients, 200),
        (&header, "DELETE", "/api/v5/clients/c%2F1", 403),
        ("Bearer x", "GET", clients, 401),
        (&header, "POST", "/api/v5/logout", 204),
        (&header, "GET", clients, 401),
    ] {
        let (status, _) = broker.request_as(header, method, path, "").await;
        assert_eq!(status, expected, "{method} {path}");
    }
    for _ in 0..9 {
        assert_eq!(broker.code("POST", "/login", wrong).await, refused);
    }
    assert_eq!(broker.code("POST", "/login", right).await.0, 429);
}

#[tokio::test]
async fn guessing_does_not_lock_out_a_generated_secret() {
    let broker = start_with_clients().await;
    let clients = "/api/v5/clients";
    for status in [[401; 10], [429; 10]].concat() {
        let refused = broker.request("liz:x", "GET", clients, "").await;
        assert_eq!(refused.0, status, "{}", refused.1);
    }
    let right = format!("liz:{}012", "0123456789".repeat(4));
    assert_eq!(broker.request(&right, "GET", clients, "").await.0, 200);
}

/// Sends a request without a body, and leaves the response unread.
async fn send(broker: &Broker, pair: &str, request: &str) -> TcpStream {
    let (address, key) = (broker.control.api.unwrap(), STANDARD.encode(pair));
    let mut stream = TcpStream::connect(address).await.unwrap();
    let text = format!("{request} HTTP/1.1\r\nhost: x\r\nauthorization: Basic {key}\r\n\r\n");
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

/// Polls the audit log, which is written asynchronously, until it has `count` entries.
async fn changes(broker: &Broker, count: u64) -> Value {
    let mut changes = Value::Null;
    for _ in 0..500 {
        changes = broker.get("/audit?kind=change").await;
        if changes["meta"]["count"] == count {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    changes
}

#[tokio::test]
async fn a_change_is_audited_even_if_the_caller_disconnects() {
    // The shard never responds, which leaves time to disconnect.
    let broker = start(Shards::new(1), &[0]).await;
    let request = format!("DELETE /api/v5/clients/{}", "c".repeat(5000));
    drop(send(&broker, "ada:one", &request).await);
    let changes = changes(&broker, 1).await;
    let change = &changes["data"][0];
    assert_eq!(
        (&change["source"], &change["http_status_code"]),
        (&json!("ada"), &json!(503))
    );
    // Truncation keeps a few requests from evicting the whole log.
    assert_eq!(change["http_request"].as_str().unwrap().len(), 1024);
}

#[tokio::test]
async fn the_login_body_is_limited_in_size() {
    let broker = start_with_clients().await;
    let login = json!({"username": "ada", "password": "x".repeat(5000)}).to_string();
    let (status, body) = broker.request("", "POST", "/api/v5/login", &login).await;
    assert_eq!(status, 413, "{body}");
}

#[tokio::test]
async fn changes_are_audited_with_their_caller() {
    let broker = start_with_clients().await;
    assert_eq!(broker.json("DELETE", "/clients/c%2F4", "").await.0, 204);
    let refused = broker
        .request("vic:two", "DELETE", "/api/v5/clients/c%2F5", "")
        .await;
    assert_eq!(refused.0, 403);
    let message = r#"{"topic": "all/x", "payload": "x"}"#;
    assert_eq!(broker.json("POST", "/publish", message).await.0, 200);
    let changes = changes(&broker, 2).await;
    let row = |index: usize| {
        let row = &changes["data"][index];
        (
            row["source"].clone(),
            row["http_status_code"].clone(),
            row["http_request"].clone(),
        )
    };
    assert_eq!(
        row(0),
        (json!("vic"), json!(403), json!("/api/v5/clients/c%2F5"))
    );
    assert_eq!(
        row(1),
        (json!("ada"), json!(204), json!("/api/v5/clients/c%2F4"))
    );
    assert_eq!(changes["data"][0]["source_ip"], "127.0.0.1");
    let ada = broker
        .get("/audit?kind=change&source=ada&operation_result=success")
        .await;
    assert_eq!(
        (&ada["meta"]["count"], &ada["data"][0]["source"]),
        (&json!(1), &json!("ada"))
    );
}

#[tokio::test]
async fn the_audit_log_has_names_but_no_values() {
    let broker = start_with_clients().await;
    for (method, path, body) in [
        ("PUT", "/configs?dry_run=true", r#"{"log.level": "debug"}"#),
        ("POST", "/clients/kickout/bulk", r#"["c/1", "c/2"]"#),
        (
            "POST",
            "/banned",
            r#"{"as": "clientid", "who": "eve", "reason": "noise"}"#,
        ),
    ] {
        broker.json(method, path, body).await;
    }
    let changes = changes(&broker, 3).await;
    let row = |index: usize| {
        let row = &changes["data"][index];
        (row["http_request"].clone(), row["names"].clone())
    };
    let mut rows = [row(0), row(1), row(2)];
    rows.sort_by_key(|(path, _)| path.to_string());
    let expected = [
        ("/api/v5/banned", json!(["clientid:eve", "because: noise"])),
        ("/api/v5/clients/kickout/bulk", json!(["c/1", "c/2"])),
        ("/api/v5/configs?dry_run=true", json!(["log.level"])),
    ];
    assert_eq!(rows, expected.map(|(path, names)| (json!(path), names)));
    let time = changes["data"][0]["time"].as_str().unwrap();
    let later = format!("/audit?gte_created_at={time}");
    assert!(broker.get(&later).await["meta"]["count"].as_u64() >= Some(1));
    let earlier = "/audit?lte_created_at=2000-01-01T00:00:00.5%2B00:00";
    assert_eq!(broker.get(earlier).await["meta"]["count"], 0);
}

/// Their requests go to a separate log.
#[tokio::test]
async fn viewers_cannot_evict_audited_changes() {
    let broker = start_with_clients().await;
    assert_eq!(broker.json("DELETE", "/clients/c%2F4", "").await.0, 204);
    let long = format!("/api/v5/clients/{}", "x".repeat(1000));
    for _ in 0..1200 {
        let refused = broker.request("vic:two", "DELETE", &long, "").await;
        assert_eq!(refused.0, 403);
    }
    let mut tried = 0;
    for _ in 0..500 {
        tried = broker.get("/audit?source=vic&limit=2000").await["meta"]["count"]
            .as_u64()
            .unwrap();
        // The oldest entries are dropped, leaving at most a megabyte.
        if tried < 1000 && tried > 300 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!((300..1000).contains(&tried), "{tried}");
    let changes = broker.get("/audit?source=ada").await;
    assert_eq!(changes["data"][0]["http_request"], "/api/v5/clients/c%2F4");
}

#[tokio::test]
async fn viewers_cannot_take_all_watch_slots() {
    let broker = start_with_clients().await;
    let watch = async |pair: &str| {
        let mut stream = send(&broker, pair, "GET /api/v5/watch?clientid=c").await;
        let mut head = [0; 12];
        stream.read_exact(&mut head).await.unwrap();
        (String::from_utf8_lossy(&head).into_owned(), stream)
    };
    let mut taken = Vec::new();
    for number in 0..6 {
        let (head, stream) = watch("vic:two").await;
        let expected = if number < 4 { "200" } else { "503" };
        assert!(head.ends_with(expected), "{number}: {head}");
        taken.push(stream);
    }
    assert!(watch("ada:one").await.0.ends_with("200"));
    // A slot is released when a write fails or the disconnect is detected.
    drop(taken);
    for _ in 0..500 {
        if watch("vic:two").await.0.ends_with("200") {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    unreachable!("no slot was released");
}

#[tokio::test]
async fn a_key_is_limited_by_its_role() {
    let broker = start_with_clients().await;
    let message = r#"{"topic": "all/x", "payload": "x"}"#;
    for (pair, method, path, body, status) in [
        ("vic:two", "GET", "/api/v5/clients", "", 200),
        ("vic:two", "DELETE", "/api/v5/clients/c%2F1", "", 403),
        ("vic:two", "POST", "/api/v5/publish", message, 403),
        ("vic:two", "PUT", "/log/level", "debug", 403),
        ("pat:three", "POST", "/api/v5/publish", message, 200),
        ("pat:three", "GET", "/api/v5/clients", "", 403),
        ("pat:three", "GET", "/log/level", "", 403),
    ] {
        let (found, body) = broker.request(pair, method, path, body).await;
        assert_eq!(found, status, "{pair} {method} {path}: {body}");
    }
}
