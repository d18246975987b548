//! `skein cluster join HOST:PORT`.

use serde_json::json;

use crate::BrokerArguments;
use crate::broker::{Broker, CliError};

/// Makes the node join the cluster of the node at `address`.
pub(super) fn join(
    address: &str,
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, CliError> {
    let broker = Broker::of(broker, environment)?;
    let body = json!({ "address": address });
    broker.request("POST", "/api/v5/cluster/join", &body.to_string())?;
    Ok(format!(
        "the node at {address} is up; add it to `cluster.seeds` so that it is found after every restart\n"
    ))
}
