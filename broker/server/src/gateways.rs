//! Builds protocol gateways from the configuration.

mod coap;
mod lwm2m;
mod mqtt_sn;
mod stomp;

use anyhow::anyhow;
use broker_config::{GATEWAYS, ListenerGateway, ProtocolConfig};
use shard_runtime::{GatewayTransport, SharedDtls};

/// The gateway of a listener.
///
/// # Errors
///
/// If the gateway's settings are invalid.
pub(crate) fn transport(
    config: &ListenerGateway,
    dtls: Option<SharedDtls>,
) -> anyhow::Result<GatewayTransport> {
    let kind = &GATEWAYS[config.number];
    let protocol = match &config.protocol {
        ProtocolConfig::Stomp(config) => stomp::gateway(config),
        ProtocolConfig::MqttSn(config) => mqtt_sn::gateway(config),
        ProtocolConfig::Coap(config) => coap::gateway(config),
        ProtocolConfig::Lwm2m(config) => lwm2m::gateway(config),
    };
    Ok(GatewayTransport {
        protocol: protocol.map_err(|why| anyhow!("`gateway.{}`: {why}", kind.name))?,
        number: config.number,
        is_datagram: kind.is_datagram,
        dtls,
        idle_timeout: config.idle_timeout.0,
    })
}
