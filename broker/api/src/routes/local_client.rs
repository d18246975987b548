//! MQTT connections from the API to its own broker.

use core::net::{Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::io::ErrorKind;

use broker_config::GatewayKind;
use broker_config::value::MqttVersion;
use broker_control::BrokerHandle;
use shard_runtime::LocalConnector;
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep};

use super::node::listeners::configured;
use crate::auth::Namespace;
use crate::request::Problem;

/// How long a shard may take to accept a connection, and the pause between attempts.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// Chooses a running MQTT listener: one without a mount point if possible, of those one that allows MQTT 5, and then `tcp:default`.
pub(super) fn connector(broker: &BrokerHandle) -> Result<LocalConnector, Problem> {
    let config = broker.latest_config();
    let settings = |id: &str| configured(&config, id).map(|it| &it.config);
    let is_mounted = |id: &str| settings(id).is_some_and(|it| !it.mountpoint.is_empty());
    let lacks_v5 =
        |id: &str| settings(id).is_some_and(|it| !it.mqtt_versions.0.contains(&MqttVersion::V5));
    let listeners = broker.node().listeners.into_iter();
    listeners
        .filter(|it| GatewayKind::of_listener(&it.name).is_none())
        .min_by_key(|it| {
            (
                is_mounted(&it.name),
                lacks_v5(&it.name),
                &*it.name != "tcp:default",
            )
        })
        .and_then(|listener| listener.connector)
        .ok_or_else(|| Problem::unavailable("this node has no running MQTT listener"))
}

/// The longest start of a topic in `namespace` that a tenant's isolation and a listener's mount point hide from the devices.
pub(super) fn device_mount<'t>(
    broker: &BrokerHandle,
    namespace: &Namespace,
    topic: &'t str,
) -> &'t str {
    let (config, is_isolated) = (broker.latest_config(), broker.isolates_tenants());
    let tenant = (is_isolated && namespace.tenant().is_none())
        .then(|| mount_length("tenants/${tenant}/", topic))
        .flatten()
        .unwrap_or(0);
    let listeners = broker.node().listeners;
    let lengths = listeners.iter().filter_map(|listener| {
        let full = &configured(&config, &listener.name)?.config.mountpoint;
        // Isolation takes the place of a mount point that names the tenant.
        let rest = mount_length("tenants/${tenant}/", full)
            .filter(|_| is_isolated && full.starts_with("tenants/${client_attrs."));
        mount_length(&full[rest.unwrap_or(0)..], &topic[tenant..])
    });
    &topic[..tenant + lengths.max().unwrap_or(0)]
}

/// The length of the start of `topic` that a mount point can expand to. A placeholder stands for the rest of its level.
fn mount_length(mountpoint: &str, topic: &str) -> Option<usize> {
    let mut rest = topic;
    for level in mountpoint.split_inclusive('/') {
        rest = match level.split_once("${") {
            Some((start, _)) => rest.strip_prefix(start)?.split_once('/')?.1,
            None => rest.strip_prefix(level)?,
        };
    }
    Some(topic.len() - rest.len())
}

/// Opens a connection for a client at `peer`. With a `username`, the client needs no credentials.
pub(super) async fn connect(
    broker: &BrokerHandle,
    peer: SocketAddr,
    username: Option<&str>,
) -> Result<UnixStream, Problem> {
    open(broker, peer, username, None).await
}

/// Opens a connection that bypasses the ACL, and has the topics of `namespace` whatever the listener's mount point is.
pub(super) async fn connect_superuser(
    broker: &BrokerHandle,
    username: &str,
    namespace: &Namespace,
) -> Result<UnixStream, Problem> {
    open(
        broker,
        (Ipv4Addr::LOCALHOST, 0).into(),
        Some(username),
        Some(namespace.mount()),
    )
    .await
}

async fn open(
    broker: &BrokerHandle,
    peer: SocketAddr,
    username: Option<&str>,
    superuser_mountpoint: Option<&str>,
) -> Result<UnixStream, Problem> {
    let (connector, deadline) = (connector(broker)?, Instant::now() + ACCEPT_TIMEOUT);
    loop {
        match connector
            .connect(peer, username, superuser_mountpoint)
            .and_then(UnixStream::from_std)
        {
            Ok(stream) => return Ok(stream),
            Err(error) if error.kind() != ErrorKind::WouldBlock => {
                return Err(Problem::unavailable(format!("open a socket: {error}")));
            }
            Err(_) if Instant::now() > deadline => return Err(Problem::shard_timeout()),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_is_found_at_the_start_of_a_topic() {
        for (mountpoint, length) in [
            ("", Some(0)),
            ("sites/", Some(6)),
            ("si", Some(2)),
            ("sites/${username}/", Some(10)),
            ("${a}/x-${b}/", Some(10)),
            ("sites/y-${b}/", None),
            ("${a}/${b}/${c}/", None),
            ("other/", None),
        ] {
            let found = mount_length(mountpoint, "sites/x-1/commands");
            assert_eq!(found, length, "{mountpoint}");
        }
    }
}
