//! `skein cluster join HOST:PORT`.

use serde_json::json;

use crate::BrokerArguments;
use crate::broker::{Broker, Undone};

/// Has the node that is asked join another one.
pub(super) fn join(
    address: &str,
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, Undone> {
    let broker = Broker::of(broker, environment)?;
    let wanted = json!({ "address": address });
    broker.ask("POST", "/api/v5/cluster/join", &wanted.to_string())?;
    Ok(format!(
        "the node at {address} is up; add it to `cluster.seeds` so that it is found after every restart\n"
    ))
}
