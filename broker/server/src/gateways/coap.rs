//! The CoAP gateway, from its configuration.

use std::sync::Arc;

use broker_config::CoapConfig;
use broker_config::value::{CoapQos, NotifyType};
use shard_gateway::Gateway;
use shard_gateway::coap::Coap;
use wire_message::Qos;

use super::mqtt_sn::validation;

pub(super) fn gateway(config: &CoapConfig) -> Result<Arc<dyn Gateway>, String> {
    let qos = |configured| match configured {
        CoapQos::Coap => None,
        CoapQos::Qos0 => Some(Qos::AtMostOnce),
        CoapQos::Qos1 => Some(Qos::AtLeastOnce),
        CoapQos::Qos2 => Some(Qos::ExactlyOnce),
    };
    let body_size_max = usize::try_from(config.blockwise.max_body_size.0);
    Ok(Arc::new(Coap {
        connection_required: config.connection_required,
        heartbeat: config.heartbeat.0,
        confirm_notifications: match config.notify_type {
            NotifyType::Qos => None,
            NotifyType::Con => Some(true),
            NotifyType::Non => Some(false),
        },
        subscribe_qos: qos(config.subscribe_qos),
        publish_qos: qos(config.publish_qos),
        block_size_max: config.blockwise.max_block_size.into(),
        body_size_max: body_size_max
            .map_err(|error| format!("blockwise.max_body_size: {error}"))?,
        validation: validation(config.validate_address),
    }))
}
