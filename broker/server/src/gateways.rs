//! From the configuration to the gateways of listeners.

mod stomp;

use anyhow::anyhow;
use broker_config::{GATEWAYS, ListenerGateway, ProtocolConfig};
use shard_runtime::{GatewayTransport, SharedDtls};

/// The gateway of a listener.
///
/// # Errors
///
/// In one sentence which gateway's settings cannot be used, and why.
pub(crate) fn transport(
    config: &ListenerGateway,
    dtls: Option<SharedDtls>,
) -> anyhow::Result<GatewayTransport> {
    let kind = &GATEWAYS[config.number];
    let protocol = match &config.protocol {
        ProtocolConfig::Stomp(config) => stomp::gateway(config),
    };
    Ok(GatewayTransport {
        protocol: protocol.map_err(|why| anyhow!("`gateway.{}`: {why}", kind.name))?,
        number: config.number,
        is_datagram: kind.is_datagram,
        dtls,
        idle_timeout: config.idle_timeout.0,
    })
}
