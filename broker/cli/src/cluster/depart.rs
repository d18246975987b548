//! `skein cluster leave`, `remove NODE` and `recover`.

use crate::BrokerArguments;
use crate::broker::{Broker, CliError, encoded};

/// Makes the node leave its cluster.
pub(super) fn leave(
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, CliError> {
    let broker = Broker::of(broker, environment)?;
    broker.request("POST", "/api/v5/cluster/leave", "")?;
    Ok("the node has left the cluster; it rejoins when it is restarted\n".to_owned())
}

/// Removes a dead node from the cluster.
pub(super) fn remove(
    node: &str,
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, CliError> {
    let broker = Broker::of(broker, environment)?;
    let path = format!("/api/v5/cluster/{}/force_leave", encoded(node));
    broker.request("DELETE", &path, "")?;
    Ok(format!(
        "{node} is removed, and its replicas are rebuilt where other nodes can take them\n"
    ))
}

/// Restores a majority for the configuration.
pub(super) fn recover(
    arguments: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, CliError> {
    let response =
        Broker::of(arguments, environment)?.request("POST", "/api/v5/cluster/recover", "")?;
    let mut text = Vec::new();
    crate::broker::report(&response, arguments.json, &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}
