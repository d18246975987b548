//! Whether a filter is valid and available, and its SUBACK reason code. This looks at the filter alone.
//!
//! `register.rs` has the limits that depend on other subscriptions.

use shard_topics::Subscription;
use store_model::{StreamStart, UnixMillis};
use wire_message::{FilterTarget, Qos};
use wire_mqtt::ReasonCode;

use super::{Item, Requested};
use crate::catalog::{Catalog, is_stream_group};
use crate::clients::{is_within_limits, limit};
use crate::routing::is_placeholder;
use crate::settings::MqttSettings;

/// What the filters of one client are checked against.
pub(crate) struct FilterCheck<'a> {
    /// The settings in force for the client.
    pub(crate) client: &'a MqttSettings,
    /// The broker's own settings. No zone overrides their limits on topics.
    pub(crate) global: &'a MqttSettings,
    pub(crate) catalog: &'a Catalog,
    pub(crate) now: UnixMillis,
}

impl FilterCheck<'_> {
    /// Checks a filter that is `text` after rewriting and mounting, and that the ACL and hooks have given a `verdict`.
    /// `start` is the packet's property for streams.
    pub(crate) fn item(
        &self,
        requested: &Requested<'_>,
        text: Box<str>,
        verdict: Result<(), ReasonCode>,
        start: Option<&str>,
    ) -> Item {
        let mut subscription = requested.subscription;
        subscription.qos = subscription.qos.min(self.client.connect.qos_max);
        let start = self.catalog.start(requested.text, start, self.now);
        let checked = verdict
            .and(start.ok_or(ReasonCode::TopicFilterInvalid))
            .and_then(|_| self.target(&text));
        subscription.exclusive = matches!(checked, Ok(FilterTarget::Exclusive(_)));
        let code = checked.err().unwrap_or(match subscription.qos {
            Qos::AtMostOnce => ReasonCode::Success,
            Qos::AtLeastOnce => ReasonCode::GrantedQos1,
            Qos::ExactlyOnce => ReasonCode::GrantedQos2,
        });
        Item {
            text,
            subscription,
            code,
            replay: None,
            start: start.unwrap_or_default(),
        }
    }

    /// Checks an effective filter of a session that is copied from another broker.
    pub(crate) fn copied_item(&self, text: &str, subscription: Subscription, qos_max: Qos) -> Item {
        let checked = self.target(text);
        Item {
            text: text.into(),
            subscription: Subscription {
                qos: subscription.qos.min(qos_max),
                exclusive: matches!(checked, Ok(FilterTarget::Exclusive(_))),
                ..subscription
            },
            code: checked.err().unwrap_or(ReasonCode::Success),
            replay: None,
            start: StreamStart::default(),
        }
    }

    fn target<'t>(&self, text: &'t str) -> Result<FilterTarget<'t>, ReasonCode> {
        let mqtt = self.client;
        // [v5 3.8.3-1], [v5 4.7.1-1], [v5 4.8.2-1]: malformed filters are rejected.
        let target = FilterTarget::parse(text).map_err(|_| ReasonCode::TopicFilterInvalid)?;
        let filter = target.filter();
        if !is_within_limits(filter.as_str(), self.global) {
            return Err(ReasonCode::TopicFilterInvalid);
        }
        if filter.is_wildcard() && !mqtt.connect.wildcard_available {
            return Err(ReasonCode::WildcardSubscriptionsNotSupported);
        }
        match target {
            FilterTarget::Exclusive(_) if !mqtt.exclusive_available => {
                Err(ReasonCode::TopicFilterInvalid)
            }
            FilterTarget::Shared(group, _)
                if !mqtt.connect.shared_available && !is_stream_group(group.as_str()) =>
            {
                Err(ReasonCode::SharedSubscriptionsNotSupported)
            }
            FilterTarget::Shared(group, _)
                if is_placeholder(group.as_str())
                    || self.catalog.is_outside(group.as_str(), filter) =>
            {
                Err(ReasonCode::TopicFilterInvalid)
            }
            FilterTarget::Exclusive(_) | FilterTarget::Plain(_) | FilterTarget::Shared(..) => {
                Ok(target)
            }
        }
    }
}

impl Item {
    /// The limit because of which the check has refused it, if any.
    pub(crate) fn exceeded_limit(&self, global: &MqttSettings) -> Option<&'static str> {
        let is_too_long = self.code == ReasonCode::TopicFilterInvalid
            && FilterTarget::parse(&self.text)
                .is_ok_and(|it| !is_within_limits(it.filter().as_str(), global));
        is_too_long
            .then_some(limit::TOPIC)
            .or(limit::of_reason_code(self.code))
    }
}
