//! The backlogs that several nodes keep for an unreachable one arrive in the order of their publication.
//!
//! Any publisher may be a client that has moved, so a message that was acknowledged before another was sent must come first.
//! That is checked for the messages of one absence, as long as no other node is disturbed.

use core::time::Duration;
use std::collections::BTreeMap;

use wire_message::{Instant, Qos};

use crate::history::PublishId;
use crate::violation::{Violation, ensure};

/// The messages for one subscriber.
#[derive(Default)]
pub(super) struct Order {
    messages: BTreeMap<PublishId, Sent>,
    /// The last one to be sent among those that have arrived.
    newest: BTreeMap<Qos, PublishId>,
    is_unreachable: bool,
}

struct Sent {
    qos: Qos,
    at: Instant,
    acknowledged_at: Option<Instant>,
}

impl Order {
    /// Records whether no other node reaches the subscriber's. Each absence starts afresh.
    pub(super) fn set_unreachable(&mut self, is_unreachable: bool) {
        if is_unreachable && !self.is_unreachable {
            *self = Self::default();
        }
        self.is_unreachable = is_unreachable;
    }

    /// Records a message that another node has got.
    pub(super) fn note_sent(&mut self, message: PublishId, qos: Qos, at: Instant) {
        let sent = Sent {
            qos,
            at,
            acknowledged_at: None,
        };
        if self.is_unreachable {
            self.messages.insert(message, sent);
        }
    }

    pub(super) fn note_acknowledged(&mut self, message: PublishId, now: Instant) {
        if let Some(sent) = self.messages.get_mut(&message) {
            sent.acknowledged_at = Some(now);
        }
    }

    /// Returns whether the message is one of a backlog. Backlogs are merged by wall clocks, which differ by up to `skew`.
    pub(super) fn check_delivery(
        &mut self,
        machine: usize,
        message: PublishId,
        skew: Duration,
    ) -> Result<bool, Violation> {
        let Some(sent) = self.messages.get(&message) else {
            return Ok(false);
        };
        let newest = self.newest.entry(sent.qos).or_insert(message);
        *newest = message.max(*newest);
        let is_overtaken = |at: Instant| at + skew < self.messages[newest].at;
        ensure(
            !sent.acknowledged_at.is_some_and(is_overtaken),
            "ordered",
            || format!("machine {} got {newest} before {message}", machine + 1),
        )?;
        Ok(true)
    }
}
