//! Tests of the control plane with simulated shards.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "talks HTTP over loopback, and fails if it can't"
)]

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::Extension;
use broker_access::BackoffSettings;
use broker_control::{
    AccessChain, AlarmLimits, AuthSettings, Authenticated, Checkpoints, Control, ControlSettings,
    CorsPolicy, LogLevels, Mailboxes, MonitoringSettings, Node, StartError,
};
use broker_history::{History, OpenStatus};
use shard_engine::{
    AdminQuery, AdminReply, ControlInput, ControlOutput, Counters, GapReport, Gauges,
};
use shard_runtime::{BoundListener, ListenAddress};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use wire_message::{Message, ShardId};

pub(crate) fn node() -> Node {
    Node {
        name: "skein@127.0.0.1".to_owned(),
        version: "0.1.0",
        kernel: "6.1 \"test\"".to_owned(),
        kernel_tls: false,
        io: shard_runtime::IoBackend::IoUring,
        started: SystemTime::now(),
        listeners: vec![BoundListener {
            name: "tcp:default".into(),
            address: ListenAddress::Internet("127.0.0.1:4711".parse().unwrap()),
            limiter: Arc::default(),
            connector: None,
        }],
        open_files_max: 1024,
        connections_max: 683,
    }
}

fn log_levels() -> LogLevels {
    let level = Arc::new(Mutex::new("info".to_owned()));
    let set = level.clone();
    LogLevels {
        dropped_records: Arc::new(|| 0),
        current: Arc::new(move || level.lock().unwrap().clone()),
        change: Arc::new(move |wanted| {
            if wanted != "debug" {
                return Err(format!("no level `{wanted}`"));
            }
            wanted.clone_into(&mut set.lock().unwrap());
            Ok(())
        }),
    }
}

pub(crate) fn settings() -> ControlSettings {
    ControlSettings {
        node: node(),
        api: Some("127.0.0.1:0".parse().unwrap()),
        guard: Box::new(|_, routes| routes.layer(Extension(Authenticated))),
        cors: CorsPolicy::default(),
        tls: None,
        sys_msg_interval: None,
        sys_heartbeat_interval: None,
        access_chain: AccessChain::default(),
        auth: AuthSettings {
            threads: NonZeroUsize::MIN,
            hash_threads: NonZeroUsize::MIN,
            caches_passwords: true,
            timeout: Duration::from_secs(5),
            backoff: BackoffSettings::default(),
        },
        log_levels: log_levels(),
        reload: mpsc::channel(1).0,
        store: None,
        checkpoints: Checkpoints::new(PathBuf::from("checkpoints"), 0),
        monitoring: MonitoringSettings::default(),
    }
}

/// Two shards that report `3 + shard` received messages and two connections; those in `silent` reply only once. The receiver
/// yields the published messages.
fn shards(silent: &'static [u8]) -> (Mailboxes, mpsc::UnboundedReceiver<Arc<Message>>) {
    let (to_shards, mut inputs) = mpsc::channel(16);
    let (answer, from_shards) = mpsc::unbounded_channel();
    let (to_test, publishes) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut answered = Vec::new();
        while let Some((shard, input)) = inputs.recv().await {
            let ShardId(number) = shard;
            let is_silent = silent.contains(&number) && answered.contains(&number);
            match input {
                ControlInput::Report(question) if !is_silent => {
                    answered.push(number);
                    let counters = Box::new(Counters {
                        messages_received: 3 + u64::from(number),
                        ..Counters::default()
                    });
                    let gauges = Gauges {
                        connections: 2,
                        ..Gauges::default()
                    };
                    let report = ControlOutput::Report {
                        id: question,
                        counters,
                        gauges,
                        latencies: Box::default(),
                    };
                    answer.send((shard, report)).unwrap();
                }
                ControlInput::Publish(message) => to_test.send(message).unwrap(),
                ControlInput::Query {
                    id,
                    query: AdminQuery::Gaps(_),
                } => {
                    let reply = AdminReply::Gaps(GapReport::default());
                    answer
                        .send((shard, ControlOutput::Reply { id, reply }))
                        .unwrap();
                }
                ControlInput::Report(_) => {}
                other => unreachable!("unexpected input: {other:?}"),
            }
        }
    });
    (
        Mailboxes {
            shards: 2,
            to_shards,
            from_shards,
            turns: vec![Arc::default(), Arc::default()],
        },
        publishes,
    )
}

/// Sends a request, and returns the status code, headers and body.
async fn request(control: &Control, method: &str, path: &str, body: &str) -> (u16, String, String) {
    request_with("host: x", control, method, path, body).await
}

async fn get(control: &Control, path: &str) -> (u16, String, String) {
    request(control, "GET", path, "").await
}

/// Like [`request`], with custom headers.
async fn request_with(
    head: &str,
    control: &Control,
    method: &str,
    path: &str,
    body: &str,
) -> (u16, String, String) {
    let mut stream = TcpStream::connect(control.api.unwrap()).await.unwrap();
    let length = body.len();
    let text = format!(
        "{method} {path} HTTP/1.1\r\n{head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(text.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (
        head[9..12].parse().unwrap(),
        head.to_lowercase(),
        body.to_owned(),
    )
}

#[track_caller]
fn assert_line(text: &str, line: &str) {
    let is_there = text.lines().any(|found| found == line);
    assert!(is_there, "{line} is not in\n{text}");
}

async fn start(settings: ControlSettings, mailboxes: Mailboxes) -> Control {
    let control = Control::start(settings, mailboxes).await.unwrap();
    control.serve_api();
    control
}

#[tokio::test]
async fn status_is_503_until_ready_and_names_ports() {
    let control = start(settings(), shards(&[]).0).await;
    assert_eq!(get(&control, "/status").await.0, 503);
    control.set_ready(true);
    let (code, head, text) = get(&control, "/status").await;
    assert_eq!(code, 200);
    assert!(head.contains("content-type: text/plain"), "{head}");
    for line in [
        "status       running",
        "connections  4",
        "shards       2 of 2 answer",
        "io           io_uring",
        "listener     tcp:default on 127.0.0.1:4711",
    ] {
        assert_line(&text, line);
    }
    let (_, head, body) = get(&control, "/status?format=json").await;
    assert!(head.contains("content-type: application/json"), "{head}");
    let json: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(json["listeners"][0]["port"], 4711);
    assert_eq!(
        (&json["ready"], &json["connections"], &json["shards"]),
        (&true.into(), &4.into(), &2.into())
    );
}

#[tokio::test]
async fn the_unauthenticated_status_shows_only_readiness() {
    let settings = ControlSettings {
        guard: Box::new(|_, routes| routes),
        ..settings()
    };
    let control = start(settings, shards(&[]).0).await;
    for (is_ready, code, state) in [(false, 503, "not ready"), (true, 200, "running")] {
        control.set_ready(is_ready);
        let text = get(&control, "/status").await;
        let expected = format!("status       {state}\n");
        assert_eq!((text.0, text.2), (code, expected));
        let json = get(&control, "/status?format=json").await;
        let found: serde_json::Value = serde_json::from_str(&json.2).unwrap();
        let expected = serde_json::json!({ "ready": is_ready });
        assert_eq!((json.0, found), (code, expected));
    }
}

#[tokio::test]
async fn probes_tell_liveness_from_readiness() {
    let control = start(settings(), shards(&[]).0).await;
    for (is_ready, code) in [(false, 503), (true, 200)] {
        control.set_ready(is_ready);
        assert_eq!(get(&control, "/health/live").await.0, 200);
        assert_eq!(get(&control, "/health/ready").await.0, code);
    }
    let stuck = start(settings(), shards(&[0]).0).await;
    // The shard answers only once.
    stuck.are_shards_responsive().await;
    assert_eq!(get(&stuck, "/health/live").await.0, 503);
}

#[tokio::test]
async fn metrics_add_the_shards_up() {
    let control = start(settings(), shards(&[]).0).await;
    let (code, head, text) = get(&control, "/metrics").await;
    assert_eq!(code, 200);
    assert!(
        head.contains("content-type: text/plain; version=0.0.4"),
        "{head}"
    );
    let has = |line| assert_line(&text, line);
    has("mqtt_messages_received_total 7");
    has("mqtt_connections 4");
    has("skein_shard_messages_received_total{shard=\"1\"} 4");
    has("skein_shard_turns_total{shard=\"1\"} 0");
    has("skein_ready 0");
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_shard_is_reported_and_keeps_its_last_counters() {
    let control = start(settings(), shards(&[0]).0).await;
    get(&control, "/metrics").await;
    let (code, _, text) = get(&control, "/metrics").await;
    assert_eq!(code, 200);
    assert!(
        text.contains("skein_shard_up{shard=\"0\"} 0\nskein_shard_up{shard=\"1\"} 1\n"),
        "{text}"
    );
    for line in [
        "mqtt_messages_received_total 7",
        "mqtt_connections 2",
        "skein_shard_messages_received_total{shard=\"0\"} 3",
    ] {
        assert_line(&text, line);
    }
}

/// Otherwise any client of the HTTP server could exhaust the process's file descriptors.
#[tokio::test(start_paused = true)]
async fn idle_connections_are_limited_and_time_out() {
    let control = start(settings(), shards(&[]).0).await;
    let mut silent = Vec::new();
    for _ in 0..200 {
        silent.push(TcpStream::connect(control.api.unwrap()).await.unwrap());
    }
    assert_eq!(get(&control, "/log/level").await.0, 200);
    for (number, seconds, has_ended) in [(0, 10, true), (199, 10, false), (199, 100, true)] {
        let mut byte = [0];
        let end = silent[number].read(&mut byte);
        let end = tokio::time::timeout(Duration::from_secs(seconds), end).await;
        assert_eq!(
            end.is_ok_and(|read| read.unwrap() == 0),
            has_ended,
            "{seconds}"
        );
    }
}

#[tokio::test]
async fn concurrent_scrapes_both_succeed() {
    let control = start(settings(), shards(&[]).0).await;
    let (one, two) = tokio::join!(get(&control, "/metrics"), get(&control, "/metrics"));
    assert_eq!((one.0, two.0), (200, 200));
}

#[tokio::test]
async fn the_log_level_changes_at_run_time() {
    let control = start(settings(), shards(&[]).0).await;
    assert_eq!(get(&control, "/log/level").await.2, "info\n");
    assert_eq!(
        request(&control, "PUT", "/log/level", "debug\n").await.2,
        "debug\n"
    );
    assert_eq!(get(&control, "/log/level").await.2, "debug\n");
    let (code, _, problem) = request(&control, "PUT", "/log/level", "loud").await;
    let expected = "{\"code\":\"BAD_REQUEST\",\"message\":\"no level `loud`\"}\n";
    assert_eq!((code, problem.as_str()), (400, expected));
    assert_eq!(
        request(&control, "POST", "/log/level", "debug").await.0,
        405
    );
    assert_eq!(get(&control, "/").await.0, 404);
}

/// Any web page can make a browser on the broker's machine send requests.
#[tokio::test]
async fn requests_from_foreign_origins_are_refused() {
    let control = start(settings(), shards(&[]).0).await;
    for page in ["http://example.org", "http://127.0.0.1:18083", "null"] {
        let head = format!("host: 127.0.0.1\r\norigin: {page}");
        for path in ["/log/level", "/store/checkpoints"] {
            let refused = request_with(&head, &control, "PUT", path, "debug").await;
            assert_eq!(refused.0, 403, "{page} {path}");
        }
        // The CORS preflight request.
        let preflight = request_with(&head, &control, "OPTIONS", "/store/checkpoints", "").await;
        assert_eq!(preflight.0, 403);
        assert!(
            !preflight.1.contains("access-control-allow"),
            "{}",
            preflight.1
        );
    }
    assert_eq!(get(&control, "/log/level").await.2, "info\n");
}

#[tokio::test]
async fn an_allowed_origin_is_served() {
    let page = "https://dashboard.example.org";
    let settings = ControlSettings {
        cors: CorsPolicy::of(&[page.to_owned()]),
        ..settings()
    };
    let control = start(settings, shards(&[]).0).await;
    let head = format!("host: 127.0.0.1\r\norigin: {page}");
    let (code, response, _) = request_with(&head, &control, "PUT", "/log/level", "debug").await;
    assert_eq!(code, 200);
    assert!(
        response.contains(&format!("access-control-allow-origin: {page}")),
        "{response}"
    );
    let ask = format!(
        "{head}\r\naccess-control-request-method: PUT\r\naccess-control-request-headers: authorization"
    );
    let (code, response, _) = request_with(&ask, &control, "OPTIONS", "/log/level", "").await;
    assert_eq!(code, 200);
    assert!(
        response.contains("access-control-allow-headers: authorization"),
        "{response}"
    );
    assert!(
        !response.contains("access-control-allow-credentials"),
        "{response}"
    );
    // A browser never sends two origins.
    let two = format!("{head}\r\norigin: https://example.org");
    let refused = request_with(&two, &control, "GET", "/log/level", "").await;
    assert_eq!(refused.0, 403);
}

#[tokio::test]
async fn a_checkpoint_needs_a_store() {
    let control = start(settings(), shards(&[]).0).await;
    let (code, _, why) = request(&control, "PUT", "/store/checkpoints", "a").await;
    assert!(
        code == 404 && why.contains("this broker has no store"),
        "{why}"
    );
    let (code, ..) = request(&control, "POST", "/store/checkpoints", "a").await;
    assert_eq!(code, 405);
}

#[tokio::test(start_paused = true)]
async fn system_topics_are_published_at_once_and_again() {
    let (mailboxes, mut publishes) = shards(&[]);
    let settings = ControlSettings {
        api: None,
        sys_heartbeat_interval: Some(Duration::from_secs(30)),
        ..settings()
    };
    let _control = start(settings, mailboxes).await;
    for _ in 0..2 {
        let uptime = publishes.recv().await.unwrap();
        assert_eq!(
            uptime.topic().as_str(),
            "$SYS/brokers/skein@127.0.0.1/uptime"
        );
        let datetime = publishes.recv().await.unwrap();
        assert_eq!(
            datetime.topic().as_str(),
            "$SYS/brokers/skein@127.0.0.1/datetime"
        );
        assert_eq!(datetime.payload().len(), "2026-02-28T23:59:59Z".len());
    }
}

#[tokio::test(start_paused = true)]
async fn an_alarm_is_published_and_exported() {
    let (mailboxes, mut publishes) = shards(&[]);
    let settings = ControlSettings {
        monitoring: MonitoringSettings {
            data_dir: None,
            alarms: Some(AlarmLimits {
                failure_rate: 5,
                cpu: 101,
                memory: 101,
                // Always exceeded.
                open_files: 0,
                store_latency: Duration::MAX,
                certificate_expiry: Duration::ZERO,
                too_few_racks: true,
            }),
        },
        ..settings()
    };
    let control = start(settings, mailboxes).await;
    let message = publishes.recv().await.unwrap();
    let topic = "$SYS/brokers/skein@127.0.0.1/alarms/activate";
    assert_eq!(message.topic().as_str(), topic);
    let response: serde_json::Value = serde_json::from_slice(message.payload()).unwrap();
    assert_eq!(
        (&response["name"], &response["details"]["limit"]),
        (&"too_many_open_files".into(), &0.into())
    );
    let (_, _, text) = get(&control, "/metrics").await;
    assert!(
        text.contains("\nskein_alarm{name=\"too_many_open_files\"} 1\n"),
        "{text}"
    );
}

#[test]
fn the_metric_history_survives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let settings = ControlSettings {
            monitoring: MonitoringSettings {
                data_dir: Some(folder.path().to_owned()),
                alarms: None,
            },
            ..settings()
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap();
        runtime.block_on(async {
            let _control = start(settings, shards(&[]).0).await;
            tokio::time::sleep(Duration::from_secs(25)).await;
        });
    }
    let (history, opening) = History::open(&folder.path().join("history"));
    assert!(matches!(opening, OpenStatus::Read(0)), "{opening:?}");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let steps = history.last(Duration::from_hours(24), now).steps;
    let received: u64 = steps.iter().map(|past| past.sample.received).sum();
    // Each process counts from zero, and the shards are always at 3 + 4.
    assert_eq!(received, 14);
    assert!(steps.iter().all(|past| past.sample.open_fds > 2));
}

#[tokio::test]
async fn a_bind_error_names_the_address() {
    let first = start(settings(), shards(&[]).0).await;
    let taken = ControlSettings {
        api: first.api,
        ..settings()
    };
    let Err(StartError::Bind { address, .. }) = Control::start(taken, shards(&[]).0).await else {
        unreachable!("two can't listen on one port");
    };
    assert_eq!(Some(address), first.api);
}

#[tokio::test(start_paused = true)]
async fn a_caller_does_not_get_a_report_that_was_requested_before_its_call() {
    let (to_shards, mut inputs) = mpsc::channel(16);
    let (outputs, from_shards) = mpsc::unbounded_channel();
    let mailboxes = Mailboxes {
        shards: 1,
        to_shards,
        from_shards,
        turns: vec![Arc::default()],
    };
    let control = start(settings(), mailboxes).await;
    // The shard replies to the first request after the second call, and then never again.
    let second = async {
        let Some((shard, ControlInput::Report(id))) = inputs.recv().await else {
            unreachable!("only reports are requested");
        };
        let reply = async {
            tokio::time::sleep(Duration::from_millis(10)).await;
            let report = ControlOutput::Report {
                id,
                counters: Box::default(),
                gauges: Gauges::default(),
                latencies: Box::default(),
            };
            outputs.send((shard, report)).unwrap();
        };
        tokio::join!(control.are_shards_responsive(), reply).0
    };
    assert!(!tokio::join!(control.are_shards_responsive(), second).1);
}
