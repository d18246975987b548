//! The client and the action that unit tests start from.

use shard_engine::{AclAction, Principal};
use wire_message::Qos;

/// The client `c` at 192.0.2.1 on the default listener.
pub(crate) fn principal(username: Option<&str>, is_user: bool) -> Principal<'_> {
    Principal {
        client: "c",
        username,
        is_user,
        address: [192, 0, 2, 1].into(),
        listener: "tcp:default",
        zone: "",
        grant: None,
    }
}

/// A publish at QoS 0 that is not retained.
pub(crate) const fn publish(topic: &str) -> AclAction<'_> {
    let (qos, retain) = (Qos::AtMostOnce, false);
    AclAction::Publish { topic, qos, retain }
}
