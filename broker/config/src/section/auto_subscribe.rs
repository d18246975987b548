//! `auto_subscribe`: subscriptions that every client gets.

use crate::field::section;

section! {
    /// Subscriptions made for every client when it connects.
    pub struct AutoSubscribeConfig {
        /// Subscriptions made for every client when it connects; at most 30.
        topics: Vec<AutoSubscribeTopic>,
    }
}

section! {
    /// One such subscription.
    pub struct AutoSubscribeTopic {
        /// Topic filter; `${clientid}`, `${username}`, `${host}`, `${port}` and `${client_attrs.<name>}` are replaced. Required.
        topic: String = "",
        /// Granted QoS.
        qos: u8 = "0"; in "0..2",
        /// Retain Handling: 0 sends retained messages, 1 only if the subscription is new, 2 never.
        rh: u8 = "0"; in "0..2",
        /// Retain As Published: 1 keeps the retain flag as published.
        rap: u8 = "0"; in "0..1",
        /// No Local: 1 excludes the client's own messages.
        nl: u8 = "0"; in "0..1",
    }
}
