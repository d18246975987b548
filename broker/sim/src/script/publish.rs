//! Messages to the broker.

use wire_message::Qos;
use wire_mqtt::{ReasonCode, Version};

use super::{Kind, Script};
use crate::context::SimContext;
use crate::history::{PublishId, Published};
use crate::violation::{Checked, ensure};

impl Script {
    /// Publishes to a random topic, if the in-flight window has room.
    pub(super) fn publish(&mut self, context: &mut SimContext) {
        let mut topic = self.topic(context);
        let bursts = if context.plan.is_selective() {
            300
        } else {
            100
        };
        if !context.rng.chance(bursts) {
            return self.publish_to(topic, context);
        }
        // A burst, which the broker is likely to read at once: on one topic, or on ones that were never used.
        let qos = context.rng.pick(&[Qos::AtMostOnce, Qos::AtLeastOnce]);
        let (retain, is_new) = (context.rng.chance(400), context.rng.chance(500));
        if self.kind != Kind::Transient && context.rng.chance(400) {
            let clients = u32::try_from(context.plan.clients).expect("a run has few clients");
            topic = format!("inbox/{}/0", context.rng.between(1, clients));
        }
        for _ in 0..context.rng.between(2, 6) {
            if is_new {
                topic.truncate(topic.rfind('/').map_or(0, |slash| slash + 1));
                topic += &(context.history.published.len() + 1_000).to_string();
            }
            self.publish_as(topic.clone(), (qos, retain), context);
        }
    }

    /// Publishes something to `topic`, if there is room in the window.
    pub(crate) fn publish_to(&mut self, topic: String, context: &mut SimContext) {
        let rng = &mut context.rng;
        let qos = rng.pick(&[Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce]);
        let retain = rng.chance(250);
        self.publish_as(topic, (qos, retain), context);
    }

    /// Publishes a plain message with QoS 1, if there is room in the window.
    pub(crate) fn publish_reading(&mut self, topic: String, context: &mut SimContext) {
        let message = Published::new(topic, Qos::AtLeastOnce, 8);
        let sent = self.client.publish(message, &mut context.recorder());
        context.stats.published += u64::from(sent.is_some());
    }

    fn publish_as(&mut self, topic: String, (qos, retain): (Qos, bool), context: &mut SimContext) {
        if !self.client.is_connected() {
            return;
        }
        let rng = &mut context.rng;
        let needs_disk = self.kind != Kind::Transient;
        let delay_s = (needs_disk && rng.chance(30)).then(|| rng.between(1, 3));
        let retain = needs_disk && delay_s.is_none() && retain;
        let payload_bytes = match rng.below(20) {
            0 if retain => 0,
            1 => context.plan.payload_bytes_max,
            _ => 4 + rng.between(0, context.plan.payload_bytes_max.min(40)),
        };
        let is_v5 = self.client.version == Version::V5;
        let may_expire = is_v5 && delay_s.is_none() && rng.chance(100);
        let message = Published {
            retain,
            has_properties: is_v5 && rng.chance(200),
            expiry_s: may_expire.then(|| rng.between(1, 3)),
            delay_s,
            ..Published::new(topic, qos, payload_bytes as usize)
        };
        let sent = self.client.publish(message, &mut context.recorder());
        context.stats.published += u64::from(sent.is_some());
    }

    /// Checks that only a disk failure refuses a message. Having no matching subscribers is not an error.
    pub(super) fn check_finished(
        &self,
        id: PublishId,
        reason: ReasonCode,
        context: &mut SimContext,
    ) -> Checked {
        let is_refused = reason == ReasonCode::QuotaExceeded && context.may_disk_fail();
        context.stats.refused += u64::from(is_refused);
        let message = context.history.message(id);
        let is_repeated_release = message.transmissions.len() > 1
            && message.acknowledged.is_some()
            && reason == ReasonCode::PacketIdentifierNotFound;
        ensure(
            !reason.is_error() || is_refused || is_repeated_release,
            "acknowledged",
            || format!("{}: {id} was refused: {reason:?}", self.client.id),
        )
    }

    fn topic(&self, context: &mut SimContext) -> String {
        let topics = context.plan.topics;
        let number = context.rng.below(topics);
        match self.kind {
            Kind::Ordinary if context.plan.members > 0 && context.rng.chance(250) => {
                format!("work/{number}")
            }
            Kind::Transient => format!("$passing/{number}"),
            Kind::Ordinary | Kind::Observer | Kind::Member => {
                format!("room/{}/{number}", number % 3)
            }
        }
    }
}
