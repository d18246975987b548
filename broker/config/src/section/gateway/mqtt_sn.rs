//! `gateway.mqttsn`: the keys of MQTT-SN itself.

use crate::field::section;
use crate::value::{Interval, ValidateAddress};

section! {
    /// The MQTT-SN gateway.
    pub struct MqttSnConfig {
        /// Gateway ID in GWINFO.
        gateway_id: u8 = "1",
        /// Broadcast ADVERTISE. Not supported: it must be `false`.
        broadcast: bool = "false",
        /// Accept QoS -1 publishes, which need no connection. Authentication and ACL apply to them.
        enable_qos3: bool = "true",
        /// Register topic IDs again after a client has resumed its session.
        subs_resume: bool = "false",
        /// Topics whose IDs clients know in advance.
        predefined: Vec<PredefinedTopicConfig>,
        /// How long a session that is not clean outlives its connection.
        session_expiry_interval: Interval = "14d",
        /// Which accepted UDP clients must prove their address before they get more than three times what they sent; `remote` exempts loopback.
        validate_address: ValidateAddress = "remote",
    }
}

section! {
    /// A predefined topic.
    pub struct PredefinedTopicConfig {
        /// Topic ID, from 1 to 1024. Required.
        id: u16 = "0",
        /// Topic name. Required.
        topic: String = "",
    }
}
