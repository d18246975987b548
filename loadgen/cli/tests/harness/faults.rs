//! Injected faults are detected, and cause exit code 2.

use serde_json::Value;

use super::harness::{Fault, Relay, loadgen, scratch, stage};
use super::server;

tests! {
    a_lossy_relay_is_caught_as_loss,
    a_swapping_relay_is_caught_as_reordering,
    a_corrupting_relay_is_caught_as_corruption,
    a_doubling_relay_is_caught_at_quality_of_service_0,
    the_drain_waits_for_lost_messages_but_not_for_those_missed_offline,
    allowed_faults_are_counted_but_not_violations
}

/// Injects a fault into one in ten deliveries. Returns the checks and the number of faults.
#[track_caller]
fn checks(fault: Fault, options: &str, code: i32) -> (Value, u64) {
    let server = server();
    let relay = Relay::start(server.address(), fault, 10, 7);
    let arguments =
        format!("p2p --pairs 3 -r 600 --json - --warm-up 0 --duration 1s --drain 3s {options}");
    let report = loadgen(&arguments, relay.address()).report(code);
    assert_eq!(report["verdict"] == "violated", code == 2, "{report}");
    // Lost messages must not be reported as a drain timeout.
    let warnings = report["warnings"].to_string();
    assert!(!warnings.contains("not done in time"), "{warnings}");
    let injected = relay.injected();
    // About one in ten of 600.
    assert!(injected >= 20, "{injected}");
    (report["checks"].clone(), injected)
}

fn count(checks: &Value, name: &str) -> u64 {
    checks[name].as_u64().unwrap()
}

fn a_lossy_relay_is_caught_as_loss() {
    let (checks, injected) = checks(Fault::Drop, "-q 0", 2);
    let lost = count(&checks, "lost");
    assert_eq!(lost, injected, "{checks}");
    assert_eq!(
        count(&checks, "expected") - count(&checks, "delivered"),
        lost
    );
    assert_eq!(count(&checks, "reordered") + count(&checks, "corrupt"), 0);
    assert!(
        checks["violations"].to_string().contains("lost"),
        "{checks}"
    );
}

fn a_swapping_relay_is_caught_as_reordering() {
    let (checks, injected) = checks(Fault::Swap, "-q 0", 2);
    assert_eq!(count(&checks, "reordered"), injected, "{checks}");
    // The relay may hold the last message of each subscriber forever.
    assert!(count(&checks, "lost") <= 3, "{checks}");
    assert_eq!(count(&checks, "corrupt"), 0, "{checks}");
}

fn a_corrupting_relay_is_caught_as_corruption() {
    let (checks, injected) = checks(Fault::Corrupt, "-q 0", 2);
    assert_eq!(count(&checks, "corrupt"), injected, "{checks}");
    assert_eq!(count(&checks, "reordered"), 0, "{checks}");
}

fn a_doubling_relay_is_caught_at_quality_of_service_0() {
    let (checks, injected) = checks(Fault::Duplicate, "-q 0", 2);
    assert_eq!(count(&checks, "duplicates"), injected, "{checks}");
    assert_eq!(count(&checks, "lost"), 0, "{checks}");
}

fn allowed_faults_are_counted_but_not_violations() {
    let (checks, injected) = checks(Fault::Drop, "-q 0 --allow loss", 0);
    assert_eq!(count(&checks, "lost"), injected, "{checks}");
}

/// A subscriber that stays, and a clean one that leaves.
const CHURN: &str = r#"
name = "churn"
run = { warm_up = "0s", duration = "500ms" }
group = [
  { name = "stays", clients = 1, subscribe = [{ filter = "t", qos = 1 }] },
  { name = "leaves", clients = 1, subscribe = [{ filter = "t", qos = 1 }], churn = { rate = 20, offline = "1m" } },
  { name = "sender", clients = 1, publish = { topic = "t", qos = 0, rate = 400 } },
]
"#;

fn the_drain_waits_for_lost_messages_but_not_for_those_missed_offline() {
    let (server, folder) = (server(), scratch("churn"));
    let file = folder.join("churn.toml");
    std::fs::write(&file, CHURN).unwrap();
    let drain_s = |address, limit: &str, code| {
        let arguments = format!("run {} --drain {limit} --json -", file.display());
        let report = loadgen(&arguments, address).report(code);
        stage(&report, "drain")["seconds"].as_f64().unwrap()
    };
    // The generator gives up on missing messages after ten seconds.
    assert!(drain_s(server.address(), "1m", 0) < 10.0);
    let relay = Relay::start(server.address(), Fault::Drop, 10, 7);
    assert!(drain_s(relay.address(), "1s", 2) >= 1.0);
    std::fs::remove_dir_all(folder).unwrap();
}
