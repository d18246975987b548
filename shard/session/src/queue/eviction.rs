//! Eviction from a full queue.

use std::collections::VecDeque;

use wire_message::Qos;

use super::{Queue, QueueLimits};
use crate::Delivery;
use crate::limits::QOS0_SEARCH_MAX;

impl Queue {
    /// Evicts at least one delivery for a new one of this priority and QoS, by the rules of
    /// [`DropOldest`](super::Overflow::DropOldest); false if none is eligible.
    pub fn evict(
        &mut self,
        (priority, qos): (u8, Qos),
        limits: &QueueLimits,
        evicted: &mut impl FnMut(Delivery),
    ) -> bool {
        let needs_ack = qos != Qos::AtMostOnce;
        let highest = if needs_ack { u8::MAX } else { priority };
        let mut victims = self.take_qos0(highest, needs_ack, limits);
        if victims.is_empty() && needs_ack {
            victims.extend(self.take_oldest(priority, limits));
        }
        let is_any = !victims.is_empty();
        victims.into_iter().for_each(evicted);
        is_any
    }

    /// The oldest QoS 0 deliveries of the lowest priority that has any, unless that is above `highest`.
    fn take_qos0(&mut self, highest: u8, is_required: bool, limits: &QueueLimits) -> Vec<Delivery> {
        let Some(waiting) = self.0.as_mut().filter(|waiting| waiting.qos0_len > 0) else {
            return Vec::new();
        };
        let batch = (waiting.len as usize).div_ceil(64);
        // Another QoS 0 message does not justify a full scan that would free little.
        let may_scan = is_required || waiting.qos0_len as usize >= batch;
        let is_low = |level: &&mut VecDeque<Delivery>| {
            let first = level.front();
            first.is_some_and(|first| limits.priorities.of(first.message().topic()) <= highest)
        };
        let levels = waiting.levels_mut(limits).rev().filter(is_low);
        let mut found = levels.map(|level| take_from(level, if may_scan { batch } else { 0 }));
        let victims = found
            .find(|victims| !victims.is_empty())
            .unwrap_or_default();
        drop(found);
        waiting
            .non_default
            .retain(|level| !level.deliveries.is_empty());
        for victim in &victims {
            self.subtract(victim);
        }
        victims
    }

    /// The oldest delivery of the lowest priority, unless that is above `priority`.
    fn take_oldest(&mut self, priority: u8, limits: &QueueLimits) -> Option<Delivery> {
        let waiting = self.0.as_mut()?;
        let lowest = waiting.non_default.last().filter(|level| {
            waiting.ordinary.is_empty() || level.priority < limits.priorities.ordinary()
        });
        let victim = match lowest.map(|level| level.priority) {
            Some(lowest) if lowest <= priority => {
                waiting.pop_non_default(waiting.non_default.len() - 1)
            }
            None if limits.priorities.ordinary() <= priority => waiting.ordinary.pop_front(),
            Some(_) | None => None,
        }?;
        self.subtract(&victim);
        Some(victim)
    }
}

/// Removes the oldest QoS 0 delivery if it is near the front, otherwise the oldest `batch` of them.
fn take_from(level: &mut VecDeque<Delivery>, batch: usize) -> Vec<Delivery> {
    let is_qos0 = |delivery: &Delivery| delivery.qos() == Qos::AtMostOnce;
    if let Some(position) = level.iter().take(QOS0_SEARCH_MAX).position(is_qos0) {
        return level.remove(position).into_iter().collect();
    }
    let mut victims = Vec::new();
    if batch > 0 && level.len() > QOS0_SEARCH_MAX {
        level.retain(|delivery| {
            let is_victim = victims.len() < batch && is_qos0(delivery);
            if is_victim {
                victims.push(delivery.clone());
            }
            !is_victim
        });
    }
    victims
}
