//! Runs every scenario at a small scale, and checks its report.

use serde_json::Value;

use super::harness::{SHORT, Server, assert_throughput, loadgen, scratch, stage};
use super::server;

tests! {
    p2p_delivers_at_every_quality_of_service_and_version,
    a_stage_may_be_shorter_than_a_command_round_trip,
    poisson_and_ramp_keep_their_rates,
    bursts_with_an_expiry_interval_keep_the_rate,
    fan_out_reaches_every_subscriber,
    fan_in_with_wide_windows_loses_nothing,
    a_subscriber_with_a_filter_for_each_topic_gets_all,
    shared_groups_get_every_message_once,
    retained_messages_are_fetched_by_every_subscriber,
    sessions_get_what_queued_for_them,
    requests_are_answered,
    slow_subscribers_do_not_spoil_the_figures_of_fast_ones,
    idle_connections_are_held,
    lost_connections_come_back_at_once,
    several_processes_form_one_run;
    timed:
    p2p_with_a_window_goes_as_fast_as_it_can,
    fan_in_gathers_every_publisher,
    connections_come_at_their_rate_or_at_once,
    connections_cycle,
    scenario_files_run_at_any_scale
}

/// Like [`run_verbatim`], with short stages.
#[track_caller]
fn run(arguments: &str) -> Value {
    run_verbatim(&format!("{arguments} {SHORT}"))
}

/// Runs against a new broker, asserts that there are no faults, and returns the report.
#[track_caller]
fn run_verbatim(arguments: &str) -> Value {
    let server: Server = server();
    let report = loadgen(arguments, server.address()).report(0);
    let checks = &report["checks"];
    assert_eq!(checks["violations"], Value::Array(Vec::new()), "{checks}");
    for wrong in ["lost", "duplicates", "reordered", "corrupt", "stray"] {
        assert_eq!(checks[wrong], 0, "{checks}");
    }
    assert_eq!(checks["expected"], checks["delivered"], "{checks}");
    report
}

fn number(value: &Value) -> f64 {
    value
        .as_f64()
        .unwrap_or_else(|| panic!("{value} is no number"))
}

/// Deliveries of messages that were due in the measured stage, and its duration in seconds.
/// Unlike counts by send or arrival time, their ratio does not depend on stalls.
fn measured(report: &Value) -> (f64, f64) {
    let stage = stage(report, "measure");
    assert!(number(&stage["latency"]["intended"]["p50_ns"]) > 0.0);
    assert!(number(&stage["generator"]["lag"]["count"]) > 0.0);
    (
        number(&stage["latency"]["intended"]["count"]),
        number(&stage["seconds"]),
    )
}

/// The sum of a message counter over all stages.
fn total(report: &Value, counter: &str) -> u64 {
    let stages = report["stages"].as_array().unwrap().iter();
    stages
        .map(|stage| stage["messages"][counter].as_u64().unwrap())
        .sum()
}

/// Asserts `rate` measured deliveries per second, give or take `tolerance` deliveries.
#[track_caller]
fn assert_deliveries(report: &Value, rate: f64, tolerance: f64) {
    let (count, seconds) = measured(report);
    assert!(
        (count - rate * seconds).abs() <= tolerance,
        "{count} in {seconds} s"
    );
}

/// Asserts `rate` messages per second, each delivered `copies` times.
#[track_caller]
fn assert_rate(report: &Value, rate: f64, copies: u32) {
    let expected = total(report, "sent") * u64::from(copies);
    assert_eq!(total(report, "delivered"), expected);
    // Each stage boundary rounds by up to one message.
    assert_deliveries(report, rate * f64::from(copies), f64::from(2 * copies));
}

fn p2p_delivers_at_every_quality_of_service_and_version() {
    for (qos, version) in [(0, 3), (1, 4), (2, 5)] {
        let arguments = format!("p2p --pairs 5 -r 500 -q {qos} -V {version}");
        let report = run(&arguments);
        assert_rate(&report, 500.0, 1);
        let messages = &stage(&report, "measure")["messages"];
        let acknowledged = number(&messages["acknowledged"]);
        assert_eq!(acknowledged > 0.0, qos > 0, "{messages}");
        assert_eq!(report["run"]["groups"][0]["clients"], 5);
    }
}

fn a_stage_may_be_shorter_than_a_command_round_trip() {
    let report = run_verbatim("p2p --pairs 1 -r 100 --json - --warm-up 1ms -d 1s");
    assert_rate(&report, 100.0, 1);
    // The only message is sent at the start, so none is in flight at the end.
    let report = run_verbatim("p2p --pairs 1 -r 0.01 --json - -d 1s --drain 0");
    assert_eq!(report["checks"]["delivered"], 1);
}

fn p2p_with_a_window_goes_as_fast_as_it_can(is_timed: bool) {
    let report = run("p2p --pairs 4 -w 10 -q 1 -s 64..200 --alias --user-property a=b");
    let stage = stage(&report, "measure");
    assert_throughput(&stage["messages"]["sent"], 1000, is_timed);
    assert_eq!(stage["generator"]["lag"], Value::Null);
    assert_throughput(&stage["latency"]["sent"]["count"], 1000, is_timed);
}

fn poisson_and_ramp_keep_their_rates() {
    let report = run("p2p --pairs 2 -r 1000 --schedule poisson --seed 3");
    assert_deliveries(&report, 1000.0, 200.0);
    // The rate rises from 340 to 1,990 in the first measured second, and then stays there.
    let (count, seconds) = measured(&run("p2p --pairs 2 -r 10 --schedule ramp:1990"));
    let expected = 1165.0 + 1990.0 * (seconds - 1.0);
    assert!((count - expected).abs() <= 2.0, "{count} in {seconds} s");
}

fn bursts_with_an_expiry_interval_keep_the_rate() {
    let report = run("p2p --pairs 2 -r 1000 -q 1 --burst 50 --message-expiry 60");
    assert_deliveries(&report, 1000.0, 50.0);
    assert_eq!(total(&report, "delivered") % 50, 0);
    let publishes = report["run"]["groups"][1]["publishes"].as_str().unwrap();
    assert!(
        publishes.ends_with("in bursts of 50, expiry 60 s"),
        "{publishes}"
    );
}

fn fan_out_reaches_every_subscriber() {
    assert_rate(
        &run("fan-out --publishers 2 --subscribers 30 -r 40"),
        40.0,
        30,
    );
}

fn fan_in_gathers_every_publisher(is_timed: bool) {
    assert_rate(
        &run("fan-in --publishers 20 --subscribers 2 -r 300"),
        300.0,
        2,
    );
    let report = run("fan-in --publishers 20 -w 5 --threads 2");
    assert_throughput(
        &stage(&report, "measure")["messages"]["delivered"],
        1000,
        is_timed,
    );
}

fn fan_in_with_wide_windows_loses_nothing() {
    let report = run("fan-in --publishers 50 --subscribers 1 --qos 1 -w 100");
    assert!(number(&report["checks"]["delivered"]) >= 5000.0);
}

fn a_subscriber_with_a_filter_for_each_topic_gets_all() {
    assert_rate(&run("head-of-line --topics 3 -r 300"), 300.0, 1);
}

fn shared_groups_get_every_message_once() {
    let report = run("shared --publishers 3 --subscribers 6 --groups 2 -r 300");
    assert_rate(&report, 300.0, 2);
}

fn retained_messages_are_fetched_by_every_subscriber() {
    let report = run("retained --messages 50 --subscribers 4");
    assert_eq!(stage(&report, "store")["messages"]["sent"], 50);
    assert_eq!(stage(&report, "fetch")["messages"]["delivered"], 200);
}

fn sessions_get_what_queued_for_them() {
    for version in [4, 5] {
        let report = run(&format!("session --clients 5 --messages 10 -V {version}"));
        assert_eq!(stage(&report, "queue")["messages"]["sent"], 10);
        assert_eq!(stage(&report, "resume")["messages"]["delivered"], 50);
    }
}

fn requests_are_answered() {
    let report = run("request-response --requesters 3 --responders 2 -r 200");
    assert_deliveries(&report, 200.0, 2.0);
    assert_eq!(total(&report, "delivered"), 2 * total(&report, "sent"));
}

fn slow_subscribers_do_not_spoil_the_figures_of_fast_ones() {
    let arguments = "slow --subscribers 3 --slow 2 --read-rate 2000 -r 200 -s 1000";
    let report = run_verbatim(&format!("{arguments} {}", SHORT.replace("60s", "5s")));
    // Slow readers use the whole drain time, which must not cause a warning.
    let drain = number(&stage(&report, "drain")["seconds"]);
    assert!(drain > 4.9, "{drain}");
    let warnings = report["warnings"].to_string();
    assert!(!warnings.contains("drain"), "{warnings}");
    assert_deliveries(&report, 600.0, 6.0);
}

fn idle_connections_are_held() {
    let report = run("idle -c 300 --hold 1s --subscribe");
    assert_eq!(stage(&report, "ramp")["connections"]["connected"], 300);
    let hold = stage(&report, "hold");
    assert_eq!(hold["connections"]["lost"], 0);
    assert_eq!(hold["intervals"][0]["connected"], 300);
}

fn connections_come_at_their_rate_or_at_once(is_timed: bool) {
    let report = run("connect -c 300 -R 300 --hold 100ms");
    let ramp = stage(&report, "ramp");
    assert_eq!(ramp["connections"]["connected"], 300);
    let seconds = number(&ramp["seconds"]);
    assert!(seconds >= 0.8, "{ramp}");
    assert!(!is_timed || seconds < 2.0, "{ramp}");
    let latency = &ramp["connections"]["latency"];
    assert_eq!(latency["count"], 300);
    let report = run("connect -c 300 --mode storm --hold 100ms");
    assert_eq!(stage(&report, "storm")["connections"]["connected"], 300);
}

fn lost_connections_come_back_at_once() {
    let report = run("connect -c 100 --mode reconnect-storm --hold 100ms");
    let storm = stage(&report, "reconnect storm");
    assert_eq!(storm["connections"]["connected"], 100);
}

fn connections_cycle(is_timed: bool) {
    // A run fails if its first stage has no connection, so this one has no short warm-up.
    let report = run_verbatim("connect -c 5 --mode cycle --json - --warm-up 2s -d 1s");
    let cycle = &stage(&report, "cycle")["connections"];
    let connected = number(&cycle["connected"]);
    assert_throughput(&cycle["connected"], 100, is_timed);
    assert!(number(&cycle["failed"]) < 1.0, "{cycle}");
    assert!(
        (number(&cycle["closed"]) - connected).abs() <= 5.0,
        "{cycle}"
    );
}

fn scenario_files_run_at_any_scale(is_timed: bool) {
    let report = run_verbatim("run persistent-sessions --scale 0.001 --json -");
    assert_eq!(report["run"]["scenario"], "session");
    assert_eq!(stage(&report, "resume")["messages"]["delivered"], 200);
    let folder = scratch("mixed");
    let file = folder.join("mixed.toml");
    std::fs::write(&file, MIXED).unwrap();
    let arguments = format!("mixed {} --scale 0.5 --json -", file.display());
    let report = run_verbatim(&arguments);
    assert_eq!(report["run"]["groups"][0]["clients"], 10);
    let (count, seconds) = measured(&report);
    assert!(count > 0.0 && count <= 300.0 * seconds + 60.0, "{count}");
    if is_timed {
        // An abrupt disconnect may lose the messages in flight.
        assert_deliveries(&report, 300.0, 60.0);
    }
    let report = run_verbatim(&format!("{arguments} -d 1500ms --warm-up 0 -q 0 -s 99"));
    let (count, seconds) = measured(&report);
    assert!(
        seconds >= 1.5 && (!is_timed || (400.0..=450.0).contains(&count)),
        "{count} in {seconds} s"
    );
    let publishes = report["run"]["groups"][0]["publishes"].as_str().unwrap();
    assert!(publishes.contains("QoS 0, 99 bytes"), "{publishes}");
    std::fs::remove_dir_all(folder).unwrap();
}

/// Sensors with churn, and one subscriber.
const MIXED: &str = r#"
name = "small mix"
description = "Sensors with churn, and one subscriber."

[[group]]
name = "sensors"
clients = 20
will = { topic = "gone/${i}", qos = 1, retain = false }
churn = { rate = 4.0, abrupt = true, offline = "100ms" }
publish = { topic = "sensor/${i}/value", qos = 1, size = "64:3,256:1", rate = 600.0 }

[[group]]
name = "watcher"
clients = 1
fixed = true
subscribe = [{ filter = "sensor/+/value", qos = 1 }, { filter = "gone/+", qos = 1 }]

[run]
warm_up = "200ms"
duration = "1s"
"#;

fn several_processes_form_one_run() {
    let two = run("p2p --pairs 6 -r 600 -q 1 --processes 2");
    assert_rate(&two, 600.0, 1);
    let connected = |report: &Value, name| stage(report, name)["connections"]["connected"].clone();
    assert_eq!(connected(&two, "connect subscribers"), 6);
    assert_eq!(connected(&two, "connect publishers"), 6);
    assert_eq!(two["run"]["processes"], 2);
}
