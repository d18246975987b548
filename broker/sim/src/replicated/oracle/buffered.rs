//! The rule's output for an acknowledged message is on two disks, and reaches the target in its publisher's order.

use std::collections::BTreeMap;

use super::Oracle;
use crate::history::{History, PublishId, Published};
use crate::replicated::context::Context;
use crate::violation::{Checked, Violation, ensure};

/// The rule's wildcard does not match a topic with `$`.
fn has_output(message: &Published) -> bool {
    message.acknowledged.is_some() && !message.topic.starts_with('$')
}

impl Oracle {
    pub(in crate::replicated) fn reached_target(&mut self, id: PublishId) {
        let position = self.at_target.len();
        self.at_target.entry(id).or_insert(position);
    }

    /// Rules see a delayed message only when it is due.
    pub(super) fn check_output_copies(&mut self, id: PublishId, context: &Context) -> Checked {
        let message = context.history.message(id);
        let is_due = context.has_rule && has_output(message) && message.delay_s.is_none();
        ensure(
            !is_due || self.logs.output_copies(id) >= 2,
            "buffered",
            || format!("{id} was acknowledged before its output was on two disks"),
        )
    }

    pub(in crate::replicated) fn check_target(&self, history: &History) -> Checked {
        let mut latest = BTreeMap::new();
        for (id, message) in history.messages().filter(|(_, it)| has_output(it)) {
            let Some(position) = self.at_target.get(&id) else {
                return Err(Violation::new(
                    "buffered",
                    format!("the target misses {id}"),
                ));
            };
            if message.delay_s.is_none()
                && let Some((before, earlier)) = latest.insert(message.publisher, (position, id))
            {
                ensure(before < position, "buffered", || {
                    format!("the target got {id} before {earlier}")
                })?;
            }
        }
        Ok(())
    }
}
