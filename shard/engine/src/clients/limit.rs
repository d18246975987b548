//! The names under which `skein why` shows limits.

use wire_mqtt::ReasonCode;

use crate::interface::{Cause, DenyReason};

pub(crate) const ACTION_BUFFER: &str = "`resource_opts.max_buffer_bytes` of a rule's action";
pub(crate) const ALIAS_BYTES: &str = "1 MiB of topic aliases per connection";
pub(crate) const AWAITING_REL: &str = "`mqtt.max_awaiting_rel`";
pub(crate) const DECLARED_QUEUE: &str = "the `limits` of a declared queue, or the disk budget";
pub(crate) const DELAY: &str = "a `$delayed` interval of 42,949,670 s";
pub(crate) const DELAYED_MESSAGES: &str = "`delayed.max_delayed_messages`";
pub(crate) const MEMORY: &str = "`node.max_memory`";
pub(crate) const PACKET_STALL: &str = "`mqtt.idle_timeout`, in the middle of a packet";
pub(crate) const RETAINED_PAYLOAD: &str = "`retainer.max_payload_size`";
pub(crate) const RETAINED_TOTAL: &str =
    "`retainer.max_retained_messages` or `retainer.max_retained_bytes`";
pub(crate) const STORE_BACKLOG: &str = "128 MiB of writes per shard that wait for the disk";
pub(crate) const SUBSCRIBER_QUEUE: &str =
    "`mqtt.max_mqueue_bytes` or `mqtt.max_mqueue_len` of a subscriber";
pub(crate) const SUBSCRIPTIONS: &str = "`mqtt.max_subscriptions`";
pub(crate) const SUBSCRIPTIONS_TOTAL: &str =
    "`tenants.max_subscriptions` or `zones.NAME.limits.max_subscriptions`";
pub(crate) const SUBSCRIPTIONS_WILDCARD: &str = "`mqtt.max_wildcard_subscriptions`";
pub(crate) const TENANT_CONNECTIONS: &str = "`tenants.max_connections`";
pub(crate) const TENANT_CONNECT_RATE: &str = "`tenants.max_conn_rate`";
pub(crate) const TENANT_DELAYED: &str = "`tenants.max_delayed_messages`";
pub(crate) const TENANT_REMOVED: &str = "the removal of its tenant";
pub(crate) const TENANT_RETAINED: &str =
    "`tenants.max_retained_messages` or `tenants.max_retained_bytes`";
pub(crate) const TENANT_SESSIONS: &str = "`tenants.max_sessions`";
pub(crate) const TOPIC: &str = "`mqtt.max_topic_levels` or `mqtt.max_topic_length`";

/// The limit behind a cause that has only one.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other causes have none, or several"
)]
pub(super) const fn of(cause: Cause) -> Option<&'static str> {
    Some(match cause {
        Cause::PacketTooLarge => "`mqtt.max_packet_size`",
        Cause::PublishRefused | Cause::QuotaExceeded => "`store.wait_max`",
        Cause::SendTimeout => "the listener's `tcp_options.send_timeout`",
        _ => return None,
    })
}

/// The limit behind a reason code that has only one.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other codes have none, or several"
)]
pub(crate) const fn of_reason_code(reason: ReasonCode) -> Option<&'static str> {
    Some(match reason {
        ReasonCode::ClientIdentifierNotValid => "`mqtt.max_clientid_len`",
        ReasonCode::QosNotSupported => "`mqtt.max_qos_allowed`",
        ReasonCode::ReceiveMaximumExceeded => "`mqtt.max_receive`",
        ReasonCode::RetainNotSupported => "`mqtt.retain_available` or `retainer.enable`",
        ReasonCode::SharedSubscriptionsNotSupported => "`mqtt.shared_subscription`",
        ReasonCode::TopicAliasInvalid => "`mqtt.max_topic_alias`",
        ReasonCode::TopicNameInvalid => TOPIC,
        ReasonCode::WildcardSubscriptionsNotSupported => "`mqtt.wildcard_subscription`",
        _ => return None,
    })
}

/// The limit for which the shard itself refuses a CONNECT.
pub(crate) const fn of_deny_reason(why: (DenyReason, ReasonCode)) -> Option<&'static str> {
    Some(match why {
        (DenyReason::Flapping, _) => "`flapping_detect.max_count`",
        (DenyReason::Limit, ReasonCode::QuotaExceeded) => "`zones.NAME.limits.max_connections`",
        (DenyReason::Limit, _) => "`zones.NAME.limits.max_conn_rate`",
        (DenyReason::Load, _) => "`overload_protection.max_delay`",
        (DenyReason::ConnectRate, _) => {
            "the listener's `max_conn_rate_per_client` or `max_conn_rate_per_address`"
        }
        _ => return None,
    })
}

/// The limit for which authentication refuses a CONNECT.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other codes are not about limits"
)]
pub(crate) const fn of_authentication(reason: ReasonCode) -> Option<&'static str> {
    Some(match reason {
        ReasonCode::ConnectionRateExceeded => {
            "`tenants.max_conn_rate` or `authentication_settings.wrong_passwords`"
        }
        ReasonCode::ServerBusy => "the queue of clients that wait for authentication",
        _ => return None,
    })
}
