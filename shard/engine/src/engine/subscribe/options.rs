//! The options in a SUBSCRIBE.

use core::num::NonZeroU32;

use shard_topics::{RetainHandling, Subscription};
use wire_mqtt::{FilterRequest, Subscribe};

/// Converts the subscription options of a packet.
pub(super) fn subscription_options(
    request: &FilterRequest<'_>,
    identifier: Option<NonZeroU32>,
) -> Subscription {
    Subscription {
        qos: request.qos,
        no_local: request.no_local,
        retain_as_published: request.retain_as_published,
        retain_handling: match request.retain_handling {
            wire_mqtt::RetainHandling::Always => RetainHandling::Always,
            wire_mqtt::RetainHandling::IfNew => RetainHandling::IfNew,
            wire_mqtt::RetainHandling::Never => RetainHandling::Never,
        },
        exclusive: false,
        persistent: false,
        identifier,
    }
}

/// The user property that says where the reading of a stream starts.
pub(super) fn start_property<'a>(subscribe: &Subscribe<'a>) -> Option<&'a str> {
    let mut properties = subscribe.properties.user_properties.iter();
    properties.find_map(|(name, value)| (name == "stream-offset").then_some(value))
}

/// Whether the client asks that SUBACK wait for all nodes. The user property overrides the zone's setting.
pub(super) fn wait_property(subscribe: &Subscribe<'_>) -> Option<bool> {
    let mut properties = subscribe.properties.user_properties.iter();
    properties.find_map(|property| match property {
        ("subscribe-wait", "cluster") => Some(true),
        ("subscribe-wait", "node") => Some(false),
        _ => None,
    })
}
