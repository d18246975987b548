//! `skein cluster evacuate` and `skein cluster rebalance`.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::EvacuationArguments;
use crate::broker::{Broker, CliError, encoded};

const STATUS: &str = "/api/v5/load_rebalance/status";

/// Time between two requests for the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Starts or cancels an evacuation (all sessions) or a rebalance (those above the node's share).
pub(super) fn evacuate(
    arguments: &EvacuationArguments,
    is_evacuation: bool,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, CliError> {
    let broker = Broker::of(&arguments.broker, environment)?;
    let nodes = broker.read("/api/v5/nodes")?;
    let name = nodes[0]["node"].as_str().unwrap_or_default();
    let process = if is_evacuation { "/evacuation" } else { "" };
    let path = format!("/api/v5/load_rebalance/{}{process}", encoded(name));
    if arguments.stop {
        broker.request("POST", &format!("{path}/stop"), "{}")?;
        return Ok(format!("{name} accepts clients\n"));
    }
    let body = json!({
        "conn_evict_rate": arguments.rate,
        "wait_health_check": arguments.wait,
        "redirect_to": arguments.to,
        "permanent": arguments.for_good,
    });
    // A Kubernetes `preStop` hook may run twice, or on a node that an operator is already draining.
    let is_running =
        arguments.until_done && is_evacuation && broker.read(STATUS)?["process"] == "evacuation";
    if !is_running {
        broker.request("POST", &format!("{path}/start"), &body.to_string())?;
    }
    if arguments.until_done {
        wait_until_done(&broker, is_evacuation, arguments.timeout)?;
        return Ok(format!("{name} has moved its sessions\n"));
    }
    Ok(format!(
        "{name} now reports not ready, and starts to disconnect clients in {} seconds; `skein cluster status` shows the progress\n",
        arguments.wait
    ))
}

#[allow(clippy::disallowed_methods, reason = "a command waits for the broker")]
fn wait_until_done(broker: &Broker, is_evacuation: bool, timeout_s: u32) -> Result<(), CliError> {
    let deadline = Instant::now() + Duration::from_secs(timeout_s.into());
    loop {
        let status = broker.read(STATUS)?;
        // An evacuation stays in the state `done`; a rebalance ends by itself.
        match status["state"].as_str() {
            Some("done") => return Ok(()),
            None if !is_evacuation => return Ok(()),
            None => return Err(CliError::Refused("the evacuation was cancelled".to_owned())),
            Some(_) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            Some(_) => {
                return Err(CliError::Refused(format!(
                    "not done after {timeout_s} seconds; `skein cluster status` shows the progress"
                )));
            }
        }
    }
}
