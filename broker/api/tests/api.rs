//! Tests of the API over loopback, against real engines.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "talks HTTP over loopback, and fails if it can't"
)]

mod authentication;
mod harness;
mod operations;
mod random_requests;
mod scopes;
mod shards;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_api::{ErrorCode, document};
use harness::{start, start_with_clients};
use serde_json::{Value, json};
use shards::Shards;

#[tokio::test]
async fn each_client_is_on_exactly_one_page() {
    let broker = start_with_clients().await;
    let all = broker.get("/clients").await;
    assert_eq!(all["data"].as_array().unwrap().len(), 10);
    assert_eq!(
        all["meta"],
        json!({"page": 1, "limit": 100, "hasnext": false, "count": 10})
    );
    let names = |page: &Value| -> Vec<String> {
        let rows = page["data"].as_array().unwrap().iter();
        rows.map(|row| row["clientid"].as_str().unwrap().to_owned())
            .collect()
    };
    let (mut by_page, mut by_cursor, mut cursor) = (Vec::new(), Vec::new(), String::new());
    for number in 1..=4 {
        let page = broker.get(&format!("/clients?limit=3&page={number}")).await;
        by_page.extend(names(&page));
        let page = broker.get(&format!("/clients?limit=3{cursor}")).await;
        by_cursor.extend(names(&page));
        assert_eq!(page["meta"]["hasnext"], number < 4);
        let next = page["meta"]["cursor"].as_str().unwrap_or_default();
        cursor = format!("&cursor={next}");
    }
    assert_eq!(by_page, names(&all));
    assert_eq!(by_cursor, by_page);
    let even = broker.get("/clients?username=even&limit=10").await;
    assert_eq!((names(&even).len(), &even["meta"]["count"]), (5, &json!(5)));
    for (query, count) in [
        ("like_clientid=c/&conn_state=connected&proto_ver=5", 10),
        ("ip_address=10.0.0.7&listener=tcp:default", 10),
        ("ip_address=10.0.0.8", 0),
        ("clientid=c/3", 1),
        ("clientid=c", 0),
        ("conn_state=disconnected", 0),
    ] {
        let found = broker.get(&format!("/clients?{query}")).await;
        assert_eq!(names(&found).len(), count, "{query}");
    }
}

#[tokio::test]
async fn a_client_is_shown_and_kicked() {
    let broker = start_with_clients().await;
    let client = broker.get("/clients/c%2F4").await;
    for (name, value) in [
        ("clientid", json!("c/4")),
        ("username", json!("even")),
        ("node", json!("skein@here")),
        ("connected", json!(true)),
        ("connected_at", json!("2023-11-14T22:13:20.000+00:00")),
        ("ip_address", json!("10.0.0.7")),
        ("port", json!(4000)),
        ("proto_name", json!("MQTT")),
        ("proto_ver", json!(5)),
        ("subscriptions_cnt", json!(2)),
        ("subscriptions_max", json!("infinity")),
        ("mqueue_max", json!("infinity")),
    ] {
        assert_eq!(client[name], value, "{name}");
    }
    let subscriptions = broker.get("/clients/c%2F4/subscriptions").await;
    let subscriptions = subscriptions.as_array().unwrap();
    assert_eq!(subscriptions.len(), 2);
    let own = json!({"node": "skein@here", "clientid": "c/4", "topic": "own/4", "qos": 1, "nl": 0, "rap": 0, "rh": 0,
        "durable": false});
    assert!(subscriptions.contains(&own), "{subscriptions:?}");
    assert_eq!(broker.json("DELETE", "/clients/c%2F4", "").await.0, 204);
    let gone = (404, "CLIENTID_NOT_FOUND".to_owned());
    assert_eq!(broker.code("DELETE", "/clients/c%2F4", "").await, gone);
    assert_eq!(broker.code("GET", "/clients/c%2F4", "").await, gone);
    assert_eq!(
        broker.code("GET", "/clients/c%2F4/subscriptions", "").await,
        gone
    );
    let several = r#"["c/5", "c/4", "c/6"]"#;
    assert_eq!(
        broker
            .json("POST", "/clients/kickout/bulk", several)
            .await
            .0,
        204
    );
    assert_eq!(broker.get("/clients").await["meta"]["count"], 7);
}

#[tokio::test]
async fn the_client_list_accepts_node_and_fields() {
    let broker = start_with_clients().await;
    let query = "/clients?node=skein@here&clientid=c/4&fields=clientid,username,none";
    let row = json!([{"clientid": "c/4", "username": "even"}]);
    assert_eq!(broker.get(query).await["data"], row);
    let all = broker.get("/clients?fields=all").await;
    assert_eq!(all["data"][0]["connected"], true);
    let missing = (404, "NOT_FOUND".to_owned());
    for path in ["/clients?node=other", "/subscriptions?node=other"] {
        assert_eq!(broker.code("GET", path, "").await, missing, "{path}");
    }
}

#[tokio::test]
async fn operators_subscribe_and_unsubscribe_clients() {
    let broker = start_with_clients().await;
    let post = async |path: &str, body: &str| {
        let path = format!("/clients/c%2F4/{path}");
        broker.json("POST", &path, body).await
    };
    let count = async || {
        let all = broker.get("/clients/c%2F4/subscriptions").await;
        all.as_array().unwrap().len()
    };
    let granted = json!({"topic": "new/#", "qos": 1, "nl": 0, "rap": 1, "rh": 0});
    let single = r#"{"topic": "new/#", "qos": 1, "rap": 1}"#;
    assert_eq!(post("subscribe", single).await, (200, granted));
    let bulk = r#"[{"topic": "b/1"}, {"topic": "b/2"}]"#;
    assert_eq!(post("subscribe/bulk", bulk).await.0, 200);
    assert_eq!(count().await, 5);
    assert_eq!(post("unsubscribe/bulk", bulk).await.0, 204);
    let end = r#"{"topic": "new/#"}"#;
    assert_eq!(post("unsubscribe", end).await.0, 204);
    assert_eq!(count().await, 2);
    for wrong in [
        r##"{"topic": "#/a"}"##,
        r#"{"topic": "a", "qos": 3}"#,
        r#"{"topic": "a", "rh": 3}"#,
        r#"{"topic": "a", "nl": 2}"#,
    ] {
        assert_eq!(post("subscribe", wrong).await.0, 400, "{wrong}");
    }
    let nobody = broker.code("POST", "/clients/x/subscribe", single).await;
    assert_eq!(nobody, (404, "CLIENTID_NOT_FOUND".to_owned()));
}

#[tokio::test]
async fn subscriptions_of_all_clients_are_found() {
    let broker = start_with_clients().await;
    for (query, count) in [
        ("", 20),
        ("?topic=all/%23", 10),
        ("?topic=own/3&qos=1", 1),
        ("?qos=0", 0),
        ("?clientid=c/3", 2),
        ("?share_group=g", 0),
    ] {
        let found = broker.get(&format!("/subscriptions{query}")).await;
        assert_eq!(found["data"].as_array().unwrap().len(), count, "{query}");
    }
}

#[tokio::test]
async fn topics_with_several_subscribers_are_listed_once() {
    let broker = start_with_clients().await;
    let names = |page: &Value| -> Vec<String> {
        let rows = page["data"].as_array().unwrap().iter();
        rows.map(|row| row["topic"].as_str().unwrap().to_owned())
            .collect()
    };
    let all = names(&broker.get("/topics").await);
    let mut distinct = all.clone();
    distinct.sort();
    distinct.dedup();
    assert_eq!((all.len(), &*distinct[0]), (11, "all/#"));
    assert_eq!(distinct.len(), 11);
    let (mut by_page, mut by_cursor, mut cursor) = (Vec::new(), Vec::new(), String::new());
    for number in 1..=4 {
        let page = broker.get(&format!("/topics?limit=3&page={number}")).await;
        by_page.extend(names(&page));
        let page = broker.get(&format!("/topics?limit=3{cursor}")).await;
        by_cursor.extend(names(&page));
        let next = page["meta"]["cursor"].as_str().unwrap_or_default();
        cursor = format!("&cursor={next}");
    }
    assert_eq!((&by_page, &by_cursor), (&all, &all));
    let own = json!([{"topic": "own/7", "node": "skein@here"}]);
    assert_eq!(broker.get("/topics?topic=own/7").await["data"], own);
    assert_eq!(broker.get("/topics/own%2F7").await, own);
    assert_eq!(broker.get("/topics?topic=own").await["data"], json!([]));
    let gone = (404, "NOT_FOUND".to_owned());
    assert_eq!(broker.code("GET", "/topics/own", "").await, gone);
}

#[tokio::test]
async fn messages_reach_clients_on_all_shards() {
    let broker = start_with_clients().await;
    broker.shards.lock().unwrap().sent.clear();
    let (status, response) = broker
        .json(
            "POST",
            "/publish",
            r#"{"topic": "all/x", "payload": "one-of-all"}"#,
        )
        .await;
    assert_eq!((status, response["id"].as_str().unwrap().len()), (200, 32));
    let bulk = json!([{"topic": "own/1", "payload": "Zmlyc3Q=", "payload_encoding": "base64"},
        {"topic": "own/2", "payload": "second", "qos": 1}]);
    let (status, response) = broker
        .json("POST", "/publish/bulk", &bulk.to_string())
        .await;
    assert_eq!((status, response.as_array().unwrap().len()), (200, 2));
    assert_ne!(response[0], response[1]);
    let sent = broker.shards.lock().unwrap().sent.clone();
    let sent = String::from_utf8_lossy(&sent).into_owned();
    for (payload, count) in [("one-of-all", 10), ("first", 1), ("second", 1)] {
        assert_eq!(sent.matches(payload).count(), count, "{payload}");
    }
}

#[tokio::test]
async fn retained_messages_are_listed_shown_and_deleted() {
    let broker = start_with_clients().await;
    let topics: Vec<_> = (10..20).map(|number| format!("kept/{number}")).collect();
    for topic in &topics {
        let body = json!({"topic": topic, "payload": topic, "retain": true}).to_string();
        assert_eq!(broker.json("POST", "/publish", &body).await.0, 200);
    }
    let (mut found, mut cursor) = (Vec::new(), String::new());
    for _ in 0..5 {
        let path = format!("/mqtt/retainer/messages?limit=3{cursor}");
        let page = broker.get(&path).await;
        assert_eq!(page["meta"]["count"], 10);
        let rows = page["data"].as_array().unwrap().iter();
        found.extend(rows.map(|row| row["topic"].as_str().unwrap().to_owned()));
        let Some(next) = page["meta"]["cursor"].as_str() else {
            break;
        };
        cursor = format!("&cursor={next}");
    }
    found.sort();
    assert_eq!(found, topics);
    let one = broker.get("/mqtt/retainer/messages?topic=%2B/12").await;
    assert_eq!(one["data"].as_array().unwrap().len(), 1);
    let second = broker.get("/mqtt/retainer/messages?limit=9&page=2").await;
    assert_eq!(second["data"].as_array().unwrap().len(), 1);
    let path = "/mqtt/retainer/message/kept%2F12";
    let message = broker.get(path).await;
    assert_eq!(message["payload"], STANDARD.encode("kept/12"));
    assert_eq!(broker.json("DELETE", path, "").await.0, 204);
    let gone = (404, "NOT_FOUND".to_owned());
    assert_eq!(broker.code("DELETE", path, "").await, gone);
    assert_eq!(broker.code("GET", path, "").await, gone);
}

#[tokio::test]
async fn invalid_requests_get_an_error_code() {
    let broker = start_with_clients().await;
    let long = format!(r#"{{"topic": "a", "payload": "{}"}}"#, "x".repeat(10_000));
    for (method, path, body, status, code) in [
        ("GET", "/clients?limit=0", "", 400, "BAD_REQUEST"),
        ("GET", "/clients?limit=many", "", 400, "BAD_REQUEST"),
        ("GET", "/clients?cursor=x", "", 400, "BAD_REQUEST"),
        ("GET", "/clients?usrname=x", "", 400, "BAD_REQUEST"),
        ("GET", "/clients?proto_ver=7", "", 400, "BAD_REQUEST"),
        ("GET", "/clients/%FF", "", 400, "BAD_REQUEST"),
        ("GET", "/nothing", "", 404, "NOT_FOUND"),
        ("GET", "/nodes/other", "", 404, "NOT_FOUND"),
        ("GET", "/listeners/tcp:other", "", 404, "NOT_FOUND"),
        ("GET", "/publish", "", 405, "METHOD_NOT_ALLOWED"),
        ("POST", "/publish", "{", 400, "BAD_REQUEST"),
        (
            "POST",
            "/publish",
            r##"{"topic": "#", "payload": ""}"##,
            400,
            "BAD_REQUEST",
        ),
        ("POST", "/publish", &long, 413, "EXCEED_LIMIT"),
    ] {
        let expected = (status, code.to_owned());
        assert_eq!(
            broker.code(method, path, body).await,
            expected,
            "{method} {path}"
        );
    }
    let wrong = r#"[{"topic": "own/1", "payload": "right"}, {"topic": "+", "payload": ""}]"#;
    broker.shards.lock().unwrap().sent.clear();
    assert_eq!(broker.json("POST", "/publish/bulk", wrong).await.0, 400);
    assert!(broker.shards.lock().unwrap().sent.is_empty());
}

#[tokio::test]
async fn nodes_listeners_and_metrics_are_shown() {
    let broker = start_with_clients().await;
    let nodes = broker.get("/nodes").await;
    let node = broker.get("/nodes/skein@here").await;
    assert_eq!(nodes[0]["node"], node["node"]);
    assert_eq!(
        (&nodes[0]["node_status"], &nodes[0]["live_connections"]),
        (&json!("running"), &json!(10))
    );
    let listeners = broker.get("/listeners").await;
    assert_eq!(
        (&listeners[0]["id"], &listeners[0]["type"]),
        (&json!("tcp:default"), &json!("tcp"))
    );
    assert_eq!(listeners[0], broker.get("/listeners/tcp:default").await);
    let stats = broker.get("/stats?aggregate=true").await;
    assert_eq!(
        (&stats["sessions.count"], &stats["subscriptions.count"]),
        (&json!(10), &json!(20))
    );
    let metrics = broker.get("/metrics").await;
    assert_eq!(
        (&metrics[0]["node"], &metrics[0]["client.connected"]),
        (&json!("skein@here"), &json!(10))
    );
    assert_eq!(
        broker.get("/error_codes").await.as_array().unwrap().len(),
        ErrorCode::ALL.len()
    );
    let served = broker.get("/openapi.json").await;
    assert_eq!(served, serde_json::to_value(document()).unwrap());
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_shard_times_out_with_503() {
    let broker = start(Shards::new(2), &[1]).await;
    let silent = (503, "SERVICE_UNAVAILABLE".to_owned());
    for path in [
        "/clients",
        "/clients/c",
        "/subscriptions",
        "/metrics",
        "/stats",
    ] {
        assert_eq!(broker.code("GET", path, "").await, silent, "{path}");
    }
    assert_eq!(broker.get("/nodes").await.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_standalone_broker_rejects_cluster_operations() {
    let broker = start_with_clients().await;
    let status = broker.get("/load_rebalance/status").await;
    assert_eq!(status, json!({"status": "disabled"}));
    let own = "/load_rebalance/skein@here";
    for (path, body, code) in [
        (
            format!("{own}/evacuation/start"),
            "{}",
            (400, "BAD_REQUEST"),
        ),
        (
            format!("{own}/start"),
            r#"{"conn_evict_rate": 0}"#,
            (400, "BAD_REQUEST"),
        ),
        (
            format!("{own}/start"),
            r#"{"rate": 1}"#,
            (400, "BAD_REQUEST"),
        ),
        (format!("{own}/evacuation/stop"), "", (404, "NOT_FOUND")),
        (
            "/load_rebalance/other/start".to_owned(),
            "{}",
            (404, "NOT_FOUND"),
        ),
        ("/cluster/leave".to_owned(), "", (400, "BAD_REQUEST")),
        (
            "/cluster/join".to_owned(),
            r#"{"address": "127.0.0.1:7946"}"#,
            (400, "BAD_REQUEST"),
        ),
    ] {
        let (status, name) = broker.code("POST", &path, body).await;
        assert_eq!((status, &*name), code, "{path} {body}");
    }
    let removed = broker.code("DELETE", "/cluster/other/force_leave", "");
    assert_eq!(removed.await, (400, "BAD_REQUEST".to_owned()));
}
