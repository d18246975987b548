//! `skein cluster leave`, `remove NODE` and `recover`.

use crate::BrokerArguments;
use crate::broker::{Broker, Undone, encoded};

/// Has the node that is asked leave its cluster.
pub(super) fn leave(
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, Undone> {
    let broker = Broker::of(broker, environment)?;
    broker.ask("POST", "/api/v5/cluster/leave", "")?;
    Ok("the node has left the cluster; it rejoins when it is restarted\n".to_owned())
}

/// Has all nodes forget one that won't come back.
pub(super) fn remove(
    node: &str,
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, Undone> {
    let broker = Broker::of(broker, environment)?;
    let path = format!("/api/v5/cluster/{}/force_leave", encoded(node));
    broker.ask("DELETE", &path, "")?;
    Ok(format!(
        "{node} is removed, and its replicas are rebuilt where other nodes can take them\n"
    ))
}

/// Restores a majority for the configuration.
pub(super) fn recover(
    arguments: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<String, Undone> {
    let said = Broker::of(arguments, environment)?.ask("POST", "/api/v5/cluster/recover", "")?;
    let mut text = Vec::new();
    crate::broker::report(&said, arguments.json, &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}
