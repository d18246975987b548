//! Choices for gateways.

use core::fmt;

use crate::node::Scalar;
use crate::value::Value;

choice! {
    /// Which accepted clients must prove their UDP address.
    pub enum ValidateAddress {
        /// All but those on loopback.
        Remote = "remote",
        /// All.
        Always = "always",
        /// None.
        Never = "never",
    }

    /// The message type of CoAP notifications.
    pub enum NotifyType {
        /// NON for QoS 0, and CON otherwise.
        Qos = "qos",
        /// Confirmable.
        Con = "con",
        /// Non-confirmable.
        Non = "non",
    }

    /// The QoS of a CoAP request that names none.
    pub enum CoapQos {
        /// 1 for CON, and 0 for NON.
        Coap = "coap",
        /// QoS 0.
        Qos0 = "qos0",
        /// QoS 1.
        Qos1 = "qos1",
        /// QoS 2.
        Qos2 = "qos2",
    }

    /// Which registration updates are published.
    pub enum UpdateCondition {
        /// All.
        Always = "always",
        /// Those with an object list.
        ContainsObjectList = "contains_object_list",
    }
}
