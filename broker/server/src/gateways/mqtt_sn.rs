//! The MQTT-SN gateway, from its configuration.

use std::sync::Arc;

use broker_config::MqttSnConfig;
use broker_config::value::ValidateAddress;
use shard_gateway::mqtt_sn::{MqttSn, Predefined};
use shard_gateway::{AddressValidation, Gateway};

pub(super) fn gateway(config: &MqttSnConfig) -> Result<Arc<dyn Gateway>, String> {
    if config.broadcast {
        return Err("broadcast: ADVERTISE is not supported; clients can send SEARCHGW".to_owned());
    }
    let mut predefined = Predefined::default();
    for entry in &config.predefined {
        predefined
            .insert(entry.id, &entry.topic)
            .map_err(|cause| format!("predefined: {cause}"))?;
    }
    let expiry_s = config.session_expiry_interval.0.as_secs();
    Ok(Arc::new(MqttSn {
        gateway_id: config.gateway_id,
        enable_qos3: config.enable_qos3,
        subs_resume: config.subs_resume,
        predefined,
        session_expiry_interval_s: u32::try_from(expiry_s).unwrap_or(u32::MAX),
        validation: validation(config.validate_address),
    }))
}

pub(super) const fn validation(configured: ValidateAddress) -> AddressValidation {
    match configured {
        ValidateAddress::Remote => AddressValidation::Remote,
        ValidateAddress::Always => AddressValidation::Always,
        ValidateAddress::Never => AddressValidation::Never,
    }
}
