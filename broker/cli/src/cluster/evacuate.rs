//! `skein cluster evacuate` and `skein cluster rebalance`.

use serde_json::json;

use crate::EvacuationArguments;
use crate::broker::{Broker, Undone, encoded};

/// Has the node that is asked give its clients away, all of them or those above its share; or keep them.
pub(super) fn evacuate(
    arguments: &EvacuationArguments,
    is_whole: bool,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, Undone> {
    let broker = Broker::of(&arguments.broker, environment)?;
    let nodes = broker.read("/api/v5/nodes")?;
    let name = nodes[0]["node"].as_str().unwrap_or_default();
    let process = if is_whole { "/evacuation" } else { "" };
    let path = format!("/api/v5/load_rebalance/{}{process}", encoded(name));
    if arguments.stop {
        broker.ask("POST", &format!("{path}/stop"), "{}")?;
        return Ok(format!("{name} accepts clients\n"));
    }
    let wanted = json!({
        "conn_evict_rate": arguments.rate,
        "wait_health_check": arguments.wait,
        "redirect_to": arguments.to,
        "permanent": arguments.for_good,
    });
    broker.ask("POST", &format!("{path}/start"), &wanted.to_string())?;
    Ok(format!(
        "{name} now reports not ready, and starts to disconnect clients in {} seconds; `skein cluster status` shows the progress\n",
        arguments.wait
    ))
}
