//! A client that has moved to another node must not overtake its earlier messages, even after the subscriber's node was absent.
//!
//! Any publisher may be that client. So a message that was acknowledged before another was sent arrives before it.

use core::time::Duration;
use std::collections::BTreeMap;

use wire_message::{Instant, Qos};

use crate::replicated::context::CLOCK_SKEW_MS;
use crate::violation::{Checked, ensure};

#[derive(Default)]
pub(super) struct Order {
    messages: BTreeMap<usize, Sent>,
    /// The last message to be sent among those that have arrived, by the subscriber's machine and the QoS.
    newest: BTreeMap<(usize, Qos), usize>,
}

struct Sent {
    qos: Qos,
    at: Instant,
    acknowledged_at: Option<Instant>,
}

impl Order {
    pub(super) fn note_sent(&mut self, message: usize, qos: Qos, at: Instant) {
        let sent = Sent {
            qos,
            at,
            acknowledged_at: None,
        };
        self.messages.insert(message, sent);
    }

    pub(super) fn note_acknowledged(&mut self, message: usize, now: Instant) {
        if let Some(sent) = self.messages.get_mut(&message) {
            sent.acknowledged_at = Some(now);
        }
    }

    /// Forgets what a subscriber has received, because it has a new session.
    pub(super) fn forget(&mut self, machine: usize) {
        self.newest.retain(|(it, _), _| *it != machine);
    }

    pub(super) fn check_delivery(&mut self, machine: usize, message: usize) -> Checked {
        let sent = &self.messages[&message];
        let newest = self.newest.entry((machine, sent.qos)).or_insert(message);
        *newest = message.max(*newest);
        let skew = Duration::from_millis(CLOCK_SKEW_MS.into());
        let is_overtaken = |at: Instant| at + skew < self.messages[newest].at;
        ensure(
            !sent.acknowledged_at.is_some_and(is_overtaken),
            "ordered",
            || format!("machine {} got l{newest} before l{message}", machine + 1),
        )
    }
}
