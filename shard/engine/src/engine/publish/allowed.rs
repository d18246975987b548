//! A PUBLISH that is authorized: through the hooks and the rules' admission, and on to its subscribers.

use shard_rules::{HookMessage, Verdict};
use wire_message::{Instant, MessageRef, Provenance, Qos, TopicName, TopicRef};
use wire_mqtt::{Publish, ReasonCode};

use crate::clients::{Author, Authorization, Hooked, Wait, is_within_limits, split_prefix};
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{ControlOutput, Outputs};
use crate::key::{ConnectionKey, SessionKey};

impl Engine {
    /// Runs the hooks and dispatches a PUBLISH. One that `is_repeated` has been delivered before, and goes to no subscriber.
    pub(super) fn publish_allowed(
        &mut self,
        ids @ (key, session): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        (message, is_repeated): (MessageRef<'_>, bool),
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        let hooked = if self.clients.rules.hooks.publish {
            match self.run_hooks(ids, publish, &message, out) {
                Ok(hooked) => Some(hooked),
                Err(step) => return step,
            }
        } else if self.clients.rules.had_publish_hooks {
            self.clients.take_hooked(key)
        } else {
            None
        };
        let (topic, changed);
        let (mut publish, mut message) = (publish, message);
        if let Some(hooked) = &hooked {
            message.received_at = hooked.received_at;
            let change = match self.checked_change(&hooked.verdict, message.topic) {
                Ok(change) => change,
                Err(reason) => return self.end_hooked(key, publish, reason, now, out),
            };
            if let Some((change, named)) = change {
                let retain = change.retain && self.clients.mqtt_at(key).connect.retain_available;
                (topic, changed) = (named, with_content(publish, change, retain));
                publish = &changed;
                message = MessageRef {
                    topic: topic.as_ref(),
                    payload: publish.payload,
                    qos: changed_qos(message.qos, change.qos),
                    retain,
                    ..message
                };
            }
        }
        let named = self
            .clients
            .provenance_for_streams(Author::Client(session), &message);
        if let Some(named) = &named {
            message.provenance = Provenance::new(named);
        }
        let step = if self.clients.is_refused_by_store(key) {
            self.refuse_unstored(key, publish, now, out)
        } else if self.clients.rules.is_active()
            && !self.is_delayed_topic(message.topic)
            && let Some(step) = self.admit_to_rules(ids, publish, &message, now, out)
        {
            step
        } else if is_repeated {
            self.finish_repeated(ids, publish, &message, now, out)
        } else {
            self.dispatch_publish(key, session, publish, message, now, out)
        };
        if let Some(hooked) = hooked.filter(|_| step == Step::Parked) {
            self.clients.keep_hooked(key, hooked);
        }
        step
    }

    /// Runs the publish hooks, or returns their saved verdict when a parked packet is retried.
    fn run_hooks(
        &mut self,
        ids @ (key, _): (ConnectionKey, SessionKey),
        publish: &Publish<'_>,
        message: &MessageRef<'_>,
        out: &mut Outputs,
    ) -> Result<Hooked, Step> {
        if let Some(hooked) = self.clients.take_hooked(key) {
            return Ok(hooked);
        }
        let mut shown = *message;
        if self.is_delayed_topic(message.topic) {
            let Ok(topic) = TopicRef::new(split_prefix(message.topic.as_str()).1) else {
                return Err(self.refuse_publish(key, publish, ReasonCode::TopicNameInvalid, out));
            };
            shown.topic = topic;
        }
        let (verdict, pending) = self.clients.hook_publish(ids, &shown);
        let hooked = Hooked {
            verdict,
            received_at: message.received_at,
        };
        let Some(verdict) = pending else {
            return Ok(hooked);
        };
        self.clients.keep_hooked(key, hooked);
        self.clients.park(key, Wait::Hook);
        out.control(ControlOutput::Hook {
            connection: key,
            verdict,
        });
        Err(Step::Parked)
    }

    /// Validates a hook's replacement message, if any. Its topic keeps the `$delayed` prefix of
    /// `original`.
    fn checked_change<'v>(
        &self,
        verdict: &'v Verdict,
        original: TopicRef<'_>,
    ) -> Result<Option<(&'v HookMessage, TopicName)>, ReasonCode> {
        let change = match verdict {
            Verdict::Pass => return Ok(None),
            Verdict::Change(change) => change,
            Verdict::Drop => return Err(ReasonCode::NoMatchingSubscribers),
            Verdict::Refuse => return Err(Authorization::UNAVAILABLE),
        };
        let is_delayed = self.is_delayed_topic(original);
        let prefix = if is_delayed {
            split_prefix(original.as_str()).0
        } else {
            ""
        };
        let text = format!("{prefix}{}", change.topic.as_str());
        let is_allowed = is_within_limits(&text, &self.clients.settings.mqtt)
            && !self.clients.rules.is_reserved(&text)
            && (text == original.as_str() || !change.topic.as_ref().is_dollar());
        match TopicName::try_from(text.as_str()) {
            Ok(topic) if is_allowed => Ok(Some((change, topic))),
            Ok(_) | Err(_) => Err(ReasonCode::TopicNameInvalid),
        }
    }

    /// Answers a PUBLISH that a hook has dropped, or that could not be checked. A 3.x client would take an acknowledgement of the
    /// latter for success, so it is disconnected instead.
    pub(super) fn end_hooked(
        &mut self,
        key: ConnectionKey,
        publish: &Publish<'_>,
        reason: ReasonCode,
        now: Instant,
        out: &mut Outputs,
    ) -> Step {
        self.clients.counters.messages_dropped_filtered += u64::from(!reason.is_error());
        if !reason.is_error() || publish.qos == Qos::AtMostOnce || self.is_v5(key) {
            return self.refuse_publish(key, publish, reason, out);
        }
        self.clients.counters.messages_dropped += 1;
        self.disconnect(key, reason, now, out)
    }

    /// The answer to [`ControlOutput::Hook`].
    pub(crate) fn handle_hook(&mut self, key: ConnectionKey, verdict: Verdict, out: &mut Outputs) {
        self.clients.complete_hooked(key, verdict);
        self.clients.resume(key, Wait::Hook, out);
    }
}

/// The packet as if it had come with this content. Its QoS stays, because that decides about its acknowledgement.
const fn with_content<'a>(
    publish: &Publish<'a>,
    change: &'a HookMessage,
    retain: bool,
) -> Publish<'a> {
    Publish {
        payload: &change.payload,
        retain,
        ..*publish
    }
}

/// The QoS after a hook's change. It cannot change to or from QoS 2, whose handshake involves the publisher.
fn changed_qos(original: Qos, wanted: Qos) -> Qos {
    if original == Qos::ExactlyOnce {
        original
    } else {
        wanted.min(Qos::AtLeastOnce)
    }
}
