//! Handling of packets from the broker.

use wire_message::Qos;
use wire_mqtt::ReasonCode;

use super::{Behavior, Script};
use crate::client::Event;
use crate::context::SimContext;
use crate::violation::{Checked, ensure};

impl Script {
    /// Handles one event.
    pub(super) fn handle(&mut self, event: &Event, context: &mut SimContext) -> Checked {
        match *event {
            Event::Accepted(_) | Event::Disconnected(_) | Event::Pong => {}
            Event::Connected { is_present } => self.handle_connack(is_present, context)?,
            Event::Delivered(ref arrival) => {
                if arrival.qos == Qos::ExactlyOnce && arrival.retain {
                    self.retained.extend(arrival.packet_id);
                }
                context.stats.delivered += 1;
                context.stats.redelivered += u64::from(arrival.dup);
                context.stats.retained += u64::from(arrival.retain);
                context.stats.wills += u64::from(arrival.topic.starts_with("will/"));
            }
            Event::Finished(id, reason) => self.check_finished(id, reason, context)?,
            Event::Refused(reason) => self.handle_refusal(reason, context)?,
            Event::Released(packet_id) => _ = self.retained.remove(&packet_id),
            Event::Subscribed { has_failed } | Event::Unsubscribed { has_failed } => {
                let may_fail = matches!(event, Event::Subscribed { .. }) && context.may_disk_fail();
                ensure(!has_failed || may_fail, "well_formed", || {
                    format!("{} got {event:?}", self.client.id)
                })?;
            }
        }
        Ok(())
    }

    /// Sends acknowledgements that are due, sometimes late, always in order.
    pub(super) fn acknowledge(&mut self, behavior: Behavior, context: &mut SimContext) {
        let is_random = behavior == Behavior::Random;
        let is_hung = is_random && self.pod.is_some_and(|it| it.is_hung(context));
        if self.stalled_until > context.now || is_hung {
            return;
        }
        while let Some(id) = self.client.next_due()
            && !(is_random && context.rng.chance(300))
        {
            self.client
                .acknowledge(id, ReasonCode::Success, &mut context.recorder());
        }
    }
}
