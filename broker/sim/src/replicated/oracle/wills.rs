//! Which subscriptions a will is owed to.
//!
//! The cluster may publish a will long before its client notices the end of the connection. A
//! subscription therefore counts only if the connection is known to have outlasted its SUBACK.

use cluster_link::NodeId;
use wire_message::Instant;

use super::{Kind, Message, Oracle, State, is_match};
use crate::replicated::context::Context;
use crate::violation::{Checked, ensure};

impl Oracle {
    /// Returns the message number of a new will.
    pub(in crate::replicated) fn add_will(
        &mut self,
        publisher: usize,
        topic: &'static str,
        now: Instant,
    ) -> usize {
        self.messages.push(Message {
            publisher,
            kind: Kind::Will,
            topic,
            sent_at: now,
            is_repeated: false,
            is_acknowledged: false,
            subscriptions: Vec::new(),
        });
        self.messages.len() - 1
    }

    /// Adds the subscriptions from before `at`, when the session on `host` was still connected, to the will's recipients.
    pub(in crate::replicated) fn renew_will(&mut self, will: usize, host: NodeId, at: Instant) {
        for (index, it) in self.subscriptions.iter().enumerate() {
            if it.state != State::Ended
                && it.since < at
                && !self.messages[will].subscriptions.contains(&index)
                && is_match(it.filter, self.messages[will].topic)
                && self.is_in_force(index, host)
            {
                self.messages[will].subscriptions.push(index);
            }
        }
    }

    /// The will's DISCONNECT is committed.
    pub(in crate::replicated) fn withdraw_will(&mut self, will: usize, context: &mut Context) {
        context.log(format_args!("will m{will} is withdrawn"));
        context.stats.withdrawn_wills += 1;
        self.withdrawn_wills.insert(will);
    }

    pub(in crate::replicated) fn check_withdrawn(&self) -> Checked {
        self.deliveries.keys().try_for_each(|(client, message)| {
            ensure(!self.withdrawn_wills.contains(message), "wills", || {
                format!("c{client} got the withdrawn will m{message}")
            })
        })
    }

    /// The client has left the will's connection without DISCONNECT.
    pub(in crate::replicated) fn will_due(&mut self, will: usize, context: &mut Context) {
        for index in &self.messages[will].subscriptions {
            let it = &mut self.subscriptions[*index];
            context.stats.will_obligations += u64::from(it.state == State::Active);
            if !self.deliveries.contains_key(&(it.client, will)) {
                it.owed.insert(will);
            }
        }
    }
}
