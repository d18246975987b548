//! The rule's output for an acknowledged message is on two disks, and reaches the target in its publisher's order.

use std::collections::BTreeMap;

use super::{Kind, Message, Oracle};
use crate::replicated::context::Context;
use crate::violation::{Checked, Violation, ensure};

impl Message {
    /// The rule's wildcard does not match a topic with `$`.
    fn has_output(&self) -> bool {
        self.is_acknowledged && !self.topic.starts_with('$')
    }

    /// Whether rules see it before it is acknowledged, unlike a will or a delayed message.
    const fn is_tapped_on_arrival(&self) -> bool {
        matches!(self.kind, Kind::Qos1 | Kind::Qos2(_))
    }
}

impl Oracle {
    pub(in crate::replicated) fn reached_target(&mut self, message: usize) {
        let position = self.at_target.len();
        self.at_target.entry(message).or_insert(position);
    }

    pub(super) fn check_output_copies(&self, number: usize, context: &Context) -> Checked {
        let message = &self.messages[number];
        let is_due = context.has_rule && message.has_output() && message.is_tapped_on_arrival();
        ensure(
            !is_due || self.logs.output_copies(number) >= 2,
            "buffered",
            || format!("m{number} was acknowledged before its output was on two disks"),
        )
    }

    pub(in crate::replicated) fn check_target(&self) -> Checked {
        let mut latest = BTreeMap::new();
        for (number, message) in self
            .messages
            .iter()
            .enumerate()
            .filter(|(_, it)| it.has_output())
        {
            let Some(position) = self.at_target.get(&number) else {
                return Err(Violation::new(
                    "buffered",
                    format!("the target misses m{number}"),
                ));
            };
            if message.is_tapped_on_arrival()
                && let Some((before, earlier)) =
                    latest.insert(message.publisher, (position, number))
            {
                ensure(before < position, "buffered", || {
                    format!("the target got m{number} before m{earlier}")
                })?;
            }
        }
        Ok(())
    }
}
