//! A publisher's order holds within each QoS, and QoS 1 never overtakes QoS 2.

use std::collections::BTreeMap;

use wire_message::Qos;

use super::Oracle;
use crate::violation::{Checked, ensure};

impl Oracle {
    pub(in crate::replicated) fn check_order(&self) -> Checked {
        let mut latest = BTreeMap::<_, (usize, usize)>::new();
        let messages = self.messages.iter().enumerate();
        for (number, message) in
            messages.filter(|(_, it)| it.is_acknowledged && !it.kind.is_delayed())
        {
            for index in &message.subscriptions {
                let subscription = &self.subscriptions[*index];
                let client = subscription.client;
                let position = self.deliveries.get(&(client, number)).copied();
                let Some(position) = position.filter(|it| *it <= subscription.last_delivery) else {
                    continue;
                };
                let key = |qos: Qos| (*index, message.publisher, qos);
                let previous_qos2 = latest.get(&key(Qos::ExactlyOnce)).copied();
                let previous = latest.insert(key(message.kind.qos()), (position, number));
                if let Some((before, earlier)) = previous.max(previous_qos2) {
                    ensure(before < position, "ordered", || {
                        format!("c{client} got m{number} before m{earlier}")
                    })?;
                }
            }
        }
        Ok(())
    }
}
