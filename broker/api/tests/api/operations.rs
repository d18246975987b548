//! Tests of the monitoring and maintenance routes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_config::{Effective, Origin};
use broker_control::metrics::{counter_name, gauge_name};
use serde_json::{Value, json};
use wire_mqtt::{Connect, Frame, Packet, Side, Version, frame};

use super::harness::{start, start_with_clients};
use super::shards::Shards;

/// The payloads that `$SYS` subscribers received, by topic.
fn system_topics(mut sent: &[u8]) -> BTreeMap<String, String> {
    let mut topics = BTreeMap::new();
    while let Ok(Frame::Whole { size }) = frame(sent, u32::MAX) {
        let (packet, rest) = sent.split_at(size as usize);
        sent = rest;
        if let Ok(Packet::Publish(publish)) = Packet::decode(packet, Version::V5, Side::Client) {
            let payload = String::from_utf8_lossy(publish.payload).into_owned();
            topics.insert(publish.topic.unwrap().as_str().to_owned(), payload);
        }
    }
    topics
}

/// The JSON API, Prometheus and `$SYS` report the same value for every counter and gauge.
/// The name from which a metric of the API gets its `mqtt_*` name.
fn engine_name(name: &str) -> &str {
    match name {
        "channels.count" | "connections.count" => "sessions.count",
        "channels.max" | "connections.max" => "sessions.max",
        "client.auth.anonymous" => "authentication.success.anonymous",
        "client.connect" | "packets.connect" => "packets.connect.received",
        "client.subscribe" => "packets.subscribe.received",
        "client.unsubscribe" => "packets.unsubscribe.received",
        "messages.shards.forward" => "messages.forward",
        "route_cache.count" => "routes.count",
        "routes.count" => "topics.count",
        "sockets.accepted" => "client.connect",
        "sockets.count" => "connections.count",
        "sockets.max" => "connections.max",
        "suboptions.count" => "subscriptions.count",
        "suboptions.max" => "subscriptions.max",
        "subscriptions.added" => "client.subscribe",
        "subscriptions.removed" => "client.unsubscribe",
        _ => name,
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_agree_in_all_formats() {
    let mut shards = Shards::new(2);
    for number in 0..10 {
        let id = format!("c/{number}");
        shards.client(&Connect::new(Version::V5, &id), &["all/#"]);
    }
    shards.client(&Connect::new(Version::V5, "watcher"), &["$SYS/#"]);
    let broker = start(shards, &[]).await;
    // No metric changes between two `$SYS` publications.
    tokio::time::sleep(Duration::from_secs(30)).await;
    let metrics = broker.get("/metrics?aggregate=true").await;
    let stats = broker.get("/stats?aggregate=true").await;
    let (_, page) = broker.request("vic:two", "GET", "/metrics", "").await;
    broker.shards.lock().unwrap().sent.clear();
    tokio::time::sleep(Duration::from_secs(31)).await;
    let sent = broker.shards.lock().unwrap().sent.clone();
    let topics = system_topics(&sent);
    let mut nonzero = 0;
    for (kind, values) in [("metrics", &metrics), ("stats", &stats)] {
        for (name, value) in values.as_object().unwrap() {
            let topic = format!("$SYS/brokers/skein@here/{kind}/{}", name.replace('.', "/"));
            assert_eq!(topics.get(&topic), Some(&value.to_string()), "{topic}");
            let prometheus = if kind == "metrics" {
                counter_name(engine_name(name))
            } else {
                gauge_name(engine_name(name))
            };
            let line = format!("\n{prometheus} {value}\n");
            assert!(page.contains(&line), "{line}");
            nonzero += usize::from(*value != 0);
        }
    }
    assert!(nonzero > 20, "too few metrics are nonzero");
}

#[tokio::test]
async fn a_trace_records_packets() {
    let broker = start_with_clients().await;
    let spec = r#"{"name": "t1", "type": "topic", "topic": "all/+", "payload_encode": "hex"}"#;
    let (status, trace) = broker.json("POST", "/trace", spec).await;
    assert_eq!(
        (status, &trace["status"]),
        (200, &json!("running")),
        "{trace}"
    );
    let again = (409, "ALREADY_EXISTS".to_owned());
    assert_eq!(broker.code("POST", "/trace", spec).await, again);
    // Once the trace is subscribed, it records the deliveries to ten clients.
    let body = r#"{"topic": "all/x", "payload": "AB"}"#;
    let mut log = Value::Null;
    for _ in 0..500 {
        assert_eq!(broker.json("POST", "/publish", body).await.0, 200);
        log = broker.get("/trace/t1/log?bytes=100000").await;
        if log["meta"]["bytes"] != 0 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let line = log["items"].as_str().unwrap().lines().next().unwrap();
    assert!(
        line.contains("PUBLISH topic=\"all/x\"") && line.contains("payload=\"4142\""),
        "{line}"
    );
    let stopped = broker.json("PUT", "/trace/t1/stop", "").await.1;
    assert_eq!(stopped["status"], "stopped");
    let size = stopped["log_size"]["skein@here"].as_u64().unwrap();
    let (_, text) = broker
        .request("ada:one", "GET", "/api/v5/trace/t1/download", "")
        .await;
    assert!(text.matches("PUBLISH").count() >= 10 && size > 0, "{text}");
    assert_eq!(broker.get("/trace").await[0]["name"], "t1");
    assert_eq!(broker.json("DELETE", "/trace/t1", "").await.0, 204);
    let gone = (404, "NOT_FOUND".to_owned());
    assert_eq!(broker.code("GET", "/trace/t1/log", "").await, gone);
    assert_eq!(broker.code("PUT", "/trace/t1/stop", "").await, gone);
    assert_eq!(broker.json("DELETE", "/trace", "").await.0, 204);
}

#[tokio::test]
async fn client_diagnostics_are_shown() {
    let broker = start_with_clients().await;
    let why = broker.get("/clients/c%2F4/why").await;
    assert!(
        why["now"][0].as_str().unwrap().contains("10.0.0.7:4000"),
        "{why}"
    );
    assert_eq!(why["troubles"], json!([]));
    assert_eq!(broker.json("DELETE", "/clients/c%2F4", "").await.0, 204);
    let why = broker.get("/clients/c%2F4/why?topic=all/x").await;
    assert!(
        why["now"][0].as_str().unwrap().contains("no session"),
        "{why}"
    );
    let diagnostic = &why["troubles"][0];
    assert_eq!(
        (&diagnostic["cause"], &diagnostic["kind"]),
        (&json!("kicked"), &json!("disconnect"))
    );
    assert_eq!(
        broker.code("GET", "/clients/c/why?topic=%23", "").await.0,
        400
    );
}

#[tokio::test(start_paused = true)]
async fn metric_history_is_shown() {
    let broker = start_with_clients().await;
    let body = r#"{"topic": "all/x", "payload": "x"}"#;
    assert_eq!(broker.json("POST", "/publish", body).await.0, 200);
    tokio::time::sleep(Duration::from_secs(11)).await;
    let steps = broker.get("/monitor?latest=86400").await;
    let steps = steps.as_array().unwrap();
    let sum = |name: &str| {
        steps
            .iter()
            .map(|step| step[name].as_u64().unwrap())
            .sum::<u64>()
    };
    assert_eq!((sum("sent"), sum("dropped")), (10, 0));
    let last = steps.last().unwrap();
    assert_eq!(
        (&last["interval"], &last["live_connections"]),
        (&json!(60), &json!(10))
    );
    let here = broker.get("/monitor/nodes/skein@here?latest=86400").await;
    assert_eq!(here.as_array().unwrap(), steps);
    let current = broker.get("/monitor_current").await;
    assert_eq!(
        (&current["live_connections"], &current["subscriptions"]),
        (&json!(10), &json!(20))
    );
    let here = broker.get("/monitor_current/nodes/skein@here").await;
    assert_eq!(current["connections"], here["connections"]);
    for (path, status) in [
        ("/monitor?latest=0", 400),
        ("/monitor/nodes/other", 404),
        ("/monitor_current/nodes/other", 404),
    ] {
        assert_eq!(broker.code("GET", path, "").await.0, status, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn alarms_are_listed() {
    let broker = start_with_clients().await;
    tokio::time::sleep(Duration::from_secs(11)).await;
    let alarms = broker.get("/alarms").await;
    let alarm = &alarms["data"][0];
    assert_eq!(
        (&alarm["name"], &alarms["meta"]["count"]),
        (&json!("too_many_open_files"), &json!(1))
    );
    assert_eq!(
        (&alarm["node"], &alarm["deactivate_at"]),
        (&json!("skein@here"), &json!("infinity"))
    );
    assert_eq!(
        broker.get("/alarms?activated=false").await["data"],
        json!([])
    );
    assert_eq!(broker.json("DELETE", "/alarms", "").await.0, 204);
    // An active alarm is not deleted.
    assert_eq!(
        broker.get("/alarms?page=1&limit=5").await["meta"]["count"],
        1
    );
}

#[tokio::test]
async fn messages_are_counted_by_topic() {
    let broker = start_with_clients().await;
    let request = r#"{"topic": "all/+"}"#;
    let path = "/mqtt/topic_metrics";
    assert_eq!(broker.json("POST", path, request).await.0, 204);
    let again = (409, "ALREADY_EXISTS".to_owned());
    assert_eq!(broker.code("POST", path, request).await, again);
    let message = r#"{"topic": "all/x", "payload": "x"}"#;
    let sent = async || {
        assert_eq!(broker.json("POST", "/publish", message).await.0, 200);
        let counts = broker.get("/mqtt/topic_metrics/all%2F%2B").await;
        assert_eq!(
            counts["metrics"]["messages.in.count"], 0,
            "no client publishes"
        );
        counts["metrics"]["messages.out.count"].clone()
    };
    assert_eq!((sent().await, sent().await), (json!(10), json!(20)));
    assert_eq!(
        broker.json("PUT", path, r#"{"action": "reset"}"#).await.0,
        204
    );
    assert_eq!(sent().await, 10);
    assert_eq!(
        broker.code("PUT", path, r#"{"action": "burn"}"#).await.0,
        400
    );
    assert_eq!(
        broker
            .json("DELETE", "/mqtt/topic_metrics/all%2F%2B", "")
            .await
            .0,
        204
    );
    assert_eq!(broker.get(path).await, json!([]));
}

#[tokio::test]
async fn slow_subscribers_are_listed() {
    let broker = start_with_clients().await;
    assert_eq!(broker.get("/slow_subscriptions").await["data"], json!([]));
    let message = r#"{"topic": "all/x", "payload": "x", "qos": 1}"#;
    assert_eq!(broker.json("POST", "/publish", message).await.0, 200);
    // The clients never acknowledge, and the shards' clock stands still.
    let slow = broker.get("/slow_subscriptions?threshold=0&limit=3").await;
    let row = &slow["data"][2];
    assert_eq!(
        (&row["topic"], &row["state"], &slow["meta"]["count"]),
        (&json!("all/x"), &json!("sent"), &json!(3))
    );
    assert_eq!(
        broker
            .code("GET", "/slow_subscriptions?limit=0", "")
            .await
            .0,
        400
    );
}

#[tokio::test]
async fn authenticators_and_sources_are_listed_in_order() {
    let broker = start_with_clients().await;
    let all = broker.get("/authentication").await;
    let first =
        json!({"id": "jwt", "mechanism": "jwt", "enable": true, "config": "authentication[0]"});
    let second = json!({"id": "password_based:http", "mechanism": "password_based", "backend": "http", "enable": false,
        "config": "authentication[1]"});
    assert_eq!(all, json!([first, second]));
    assert_eq!(broker.get("/authentication/jwt").await, first);
    let none = json!({"total": 0, "success": 0, "failed": 0, "nomatch": 0, "rate": 0, "rate_last5m": 0.0, "rate_max": 0});
    for (id, status) in [("jwt", "connected"), ("password_based:http", "stopped")] {
        let found = broker.get(&format!("/authentication/{id}/status")).await;
        let expected = json!({"status": status, "metrics": none, "node_status": [{"node": "skein@here", "status": status}],
            "node_metrics": [{"node": "skein@here", "metrics": none}]});
        assert_eq!(found, expected);
    }
    let sources = broker.get("/authorization/sources").await;
    let sources = sources["sources"].as_array().unwrap();
    let ids: Vec<_> = sources.iter().map(|source| &source["id"]).collect();
    assert_eq!(ids, [&json!("file"), &json!("file:2")]);
    assert_eq!(
        &broker.get("/authorization/sources/file:2").await,
        &sources[1]
    );
    let rules = broker.get("/authorization/sources/file/status").await;
    let here = json!([{"node": "skein@here", "status": "connected"}]);
    assert_eq!(
        rules,
        json!({"status": "connected", "node_status": here, "node_metrics": []})
    );
    let gone = (404, "NOT_FOUND".to_owned());
    for path in [
        "/authentication/scram",
        "/authentication/file/status",
        "/authorization/sources/http",
        "/authorization/sources/built_in_database/status",
    ] {
        assert_eq!(broker.code("GET", path, "").await, gone, "{path}");
    }
}

#[tokio::test]
async fn a_broker_without_a_store_has_no_archives() {
    let broker = start_with_clients().await;
    for (method, path, body) in [
        ("POST", "/data/export", ""),
        ("GET", "/data/files", ""),
        ("GET", "/data/files/a", ""),
        ("DELETE", "/data/files/a", ""),
        ("POST", "/data/import", r#"{"filename": "a"}"#),
        ("POST", "/data/confirm", ""),
    ] {
        let refused = broker.code(method, path, body).await;
        assert_eq!(refused, (404, "NOT_FOUND".to_owned()), "{method} {path}");
    }
}

#[tokio::test]
async fn a_standalone_node_reports_its_own_state() {
    let broker = start_with_clients().await;
    let cluster = json!({"self": "skein@here", "nodes": ["skein@here"], "members": []});
    assert_eq!(broker.get("/cluster").await, cluster);
    let level = json!({"level": "info"});
    assert_eq!(broker.get("/log/level").await, level);
    let changed = broker
        .json("PUT", "/log/level", r#"{"level": "debug"}"#)
        .await;
    assert_eq!(changed, (200, level), "the harness has a fixed level");
    let values = broker.get("/prometheus/stats").await;
    assert!(values.as_str().unwrap().contains("\nmqtt_sessions 10\n"));
    let nothing = (404, "NOT_FOUND".to_owned());
    let copy = broker.code("PUT", "/store/checkpoints", r#"{"name": "a"}"#);
    assert_eq!(copy.await, nothing);
    // The routes outside `/api/v5` use the same error format.
    let (status, response) = broker.request("ada:one", "GET", "/cluster", "").await;
    let response: Value = serde_json::from_str(&response).unwrap();
    assert_eq!(
        (status, response["code"].as_str().unwrap()),
        (404, "NOT_FOUND")
    );
}

#[tokio::test]
async fn a_section_of_the_configuration_is_one_object() {
    let broker = start_with_clients().await;
    let value = |path: &str, text: &str, origin| Effective {
        path: path.to_owned(),
        text: text.to_owned(),
        origin,
    };
    let changed = || Origin::Change {
        by: "ada".into(),
        at: "now".into(),
    };
    let written = || Origin::File {
        path: Arc::new("skein.conf".into()),
        line: Some(1),
    };
    let listeners = "{tcp {new.enable = false, old.enable = false}}";
    let variables = [("SKEIN__LISTENERS".to_owned(), listeners.to_owned())];
    let typed = broker_config::load(None, variables).unwrap().config;
    broker.control.set_config(
        Arc::new(typed),
        vec![
            value("slow_subs.enable", "true", Origin::Default),
            value("slow_subs.threshold", "500ms", Origin::Default),
            value("listeners.tcp.new.enable", "true", changed()),
            value("listeners.tcp.old.enable", "true", written()),
        ],
    );
    let section = json!({"enable": true, "threshold": "500ms"});
    assert_eq!(broker.get("/configs/slow_subs").await, section);
    assert_eq!(broker.get("/slow_subscriptions/settings").await, section);
    assert_eq!(broker.code("GET", "/configs/slow", "").await.0, 404);
    for (listener, why) in [
        // The request is accepted, but the harness has no task that applies changes.
        ("new", "shutting down"),
        ("old", "stop it"),
        ("default", "stop it"),
        ("other", "no listener"),
    ] {
        let path = format!("/listeners/tcp:{listener}");
        let (_, response) = broker.json("DELETE", &path, "").await;
        assert!(
            response["message"].as_str().unwrap().contains(why),
            "{response}"
        );
    }
}
