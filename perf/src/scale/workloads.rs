//! The measured loads. No topic repeats, so every message misses the route cache, as in a very large fleet.

use anyhow::{Context, Result};
use toml::{Table, Value};

use super::access::{BACKEND, PASSWORD};
use crate::fleet::workload::{Sessions, Variant, Workload};
use crate::load::Load;

/// Clients are assigned round robin, so an odd number puts every pair on both of two nodes.
/// With this many, a connection is idle for over a second between two messages.
const PAIRS: u32 = 8_001;

/// The generator reopens a closed loop's window after a second, so one message of each device must take less.
pub(super) const DEVICES: u32 = 2_000;
const CONSUMERS: u32 = 60;

/// EMQ's test: each publisher has one wildcard subscriber. The stages are those that a sample expects.
pub(super) fn pairs(rate: u32, seconds: u32) -> Load {
    let text = format!(
        r#"
name = "pairs"
run.version = 5
stage = [
  {{ name = "connect", until = "sent", at_most = "1m", do = [{{ verb = "connect", groups = ["subscribers", "publishers"], window = 64 }}] }},
  {{ name = "warm-up", until = "2s", do = [{{ verb = "publish", groups = ["publishers"] }}] }},
  {{ name = "measure", until = "{seconds}s", measured = true }},
  {{ name = "overtime", until = "30s" }},
  {{ name = "drain", until = "settled", at_most = "30s", do = [{{ verb = "stop", groups = ["publishers"] }}] }},
]

[[group]]
name = "subscribers"
clients = {PAIRS}
subscribe = [{{ filter = "bench/${{i}}/#", qos = 1 }}]

[[group]]
name = "publishers"
clients = {PAIRS}
publish = {{ topic = "bench/${{i}}/${{r}}-${{s}}", qos = 1, size = 256, rate = {rate}, schedule = "poisson" }}
"#
    );
    Load {
        scenario: Some(text),
        // With one source address, the kernel would search long for free ports.
        ..Load::new("run --source 127.0.1.1-127.0.1.10", seconds)
    }
}

/// A closed loop of anonymous devices with persistent sessions, which a slow disk cannot overload.
pub(super) fn waiting_fleet(devices: u32, seconds: u32) -> Load {
    let workload = Workload {
        devices,
        consumers: CONSUMERS,
        sessions: Sessions::Persistent,
        variant: Variant::NewTopics,
        // It only sets the rate of reconnects.
        rate: 2 * devices,
        seconds,
    };
    workload.closed_loop()
}

/// The load of `perf fleet --variants new-topics` with persistent sessions, where each device logs in as its own user.
pub(super) fn fleet(pace: fn(Workload) -> Load, rate: u32, seconds: u32) -> Result<Load> {
    let mut load = pace(Workload {
        devices: DEVICES,
        consumers: CONSUMERS,
        sessions: Sessions::Persistent,
        variant: Variant::NewTopics,
        rate,
        seconds,
    });
    let mut scenario: Table = load.scenario.context("no scenario")?.parse()?;
    let groups = scenario["group"].as_array_mut().context("no groups")?;
    for group in groups.iter_mut().filter_map(Value::as_table_mut) {
        let is_device = group["name"].as_str() == Some("devices");
        let user = if is_device { "d${i}" } else { BACKEND };
        group.insert("username".into(), user.into());
        group.insert("password".into(), PASSWORD.into());
    }
    load.scenario = Some(scenario.to_string());
    Ok(load)
}
