//! What a SUBSCRIBE asks for.

use core::num::NonZeroU32;

use shard_topics::{RetainHandling, Subscription};
use wire_mqtt::{FilterRequest, Subscribe};

use crate::interface::Violation;

/// A requested subscription.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requested<'a> {
    pub(crate) text: &'a str,
    pub(crate) subscription: Subscription,
}

impl<'a> Requested<'a> {
    /// One filter of a packet.
    pub(crate) fn of(
        mut request: FilterRequest<'a>,
        subscribe: &Subscribe<'_>,
        is_bridge: bool,
    ) -> Self {
        if is_bridge {
            // A bridge relies on getting no echo, and passes RETAIN on.
            request.no_local = !is_shared(&request);
            request.retain_as_published = true;
        }
        let identifier = subscribe
            .properties
            .subscription_id
            .and_then(NonZeroU32::new);
        Self {
            text: request.filter,
            subscription: subscription_options(&request, identifier),
        }
    }
}

/// The protocol error in a packet, \[v5 3.8.3-4\]; \[v311 4.7.3-1\] with \[v311 4.8.0-1\].
pub(crate) fn violation_in(subscribe: &Subscribe<'_>, is_v5: bool) -> Option<Violation> {
    subscribe.requests.iter().find_map(|request| {
        if request.no_local && is_shared(&request) {
            return Some(Violation::SharedNoLocal);
        }
        (request.filter.is_empty() && !is_v5).then_some(Violation::EmptyFilter)
    })
}

fn is_shared(request: &FilterRequest<'_>) -> bool {
    request.filter.starts_with("$share/")
}

/// Converts the subscription options of a packet.
fn subscription_options(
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
pub(crate) fn start_property<'a>(subscribe: &Subscribe<'a>) -> Option<&'a str> {
    let mut properties = subscribe.properties.user_properties.iter();
    properties.find_map(|(name, value)| (name == "stream-offset").then_some(value))
}

/// Whether the client asks that SUBACK wait for all nodes. The user property overrides the zone's setting.
pub(crate) fn wait_property(subscribe: &Subscribe<'_>) -> Option<bool> {
    let mut properties = subscribe.properties.user_properties.iter();
    properties.find_map(|property| match property {
        ("subscribe-wait", "cluster") => Some(true),
        ("subscribe-wait", "node") => Some(false),
        _ => None,
    })
}
