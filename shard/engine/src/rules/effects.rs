//! The effects of running rules.

use std::collections::VecDeque;
use std::sync::Arc;

use shard_rules::{HookMessage, Notification, Republished};
use store_model::{Append, Number};
use wire_message::{Expiry, Instant, Message, MessageRef, Provenance, PublisherId};

use super::dead_letter::Progress;
use super::lineage::Lineage;
use super::set::{RuleEntry, RuleSet};
use crate::limits::{RULE_JOB_BYTES_MAX, RULE_JOB_MESSAGES_MAX};

/// The publisher of a republished message. The IDs of clients are odd.
pub(super) const REPUBLISHED: PublisherId = PublisherId(2);

/// The publisher of a message that descends from a message event. It raises no such event itself, to prevent an endless loop.
pub(crate) const FROM_MESSAGE_EVENT: PublisherId = PublisherId(4);

/// A shard's report about rules to the control plane.
#[derive(Debug)]
pub enum RuleReport {
    /// An entry for an action's buffer, on a node without a store.
    Append(Append),
    /// The output of an acknowledged message found this buffer full. The shard counts it, and does not pass it on.
    BufferFull(Arc<str>),
    /// A change of the action buffers that a cluster node drains.
    Buffers(BufferEvent),
    /// The output of a console action, as JSON.
    Console {
        /// The rule's ID.
        rule: Arc<str>,
        /// The output.
        output: Box<[u8]>,
    },
    /// A rule or one of its actions failed.
    Error {
        /// The rule's ID.
        rule: Arc<str>,
        /// The error message.
        error: String,
        /// The start of the event's columns as JSON.
        input: Box<[u8]>,
    },
    /// Work for a hook.
    Notification(Notification),
    /// The rules that a shard no longer uses. Freeing them takes too long for a shard.
    Replaced(Arc<RuleSet>),
    /// An input of a [sampled](crate::RuleMode::Sampled) rule.
    Sample {
        /// The rule's ID.
        rule: Arc<str>,
        /// For [`shard_rules::Event::Recorded`].
        event: Box<[u8]>,
    },
}

/// A change of the action buffers in the partitions that a shard leads.
///
/// A *term* identifies one period of leadership. It is a number in the partition: above the positions of all earlier
/// entries, and below those of later ones.
#[derive(Debug)]
pub enum BufferEvent {
    /// A term has begun, and the store has the earlier entries.
    Leading(Number),
    /// New entries, each with its term and its position. They appear in the store shortly after.
    Committed(Vec<(Append, Number, Number)>),
    /// A term has ended.
    Deposed(Number),
}

/// A message that a rule publishes.
#[derive(Clone, Debug)]
pub(crate) struct Republication {
    pub(crate) message: Arc<Message>,
    pub(crate) origin: Origin,
    /// Present for a rule's delayed message.
    pub(crate) pending: Option<Box<PendingAction>>,
}

/// A republish to `$delayed/`, whose outcome only the shard knows. It keeps what a dead letter needs.
#[derive(Clone, Debug)]
pub(crate) struct PendingAction {
    pub(super) entry: RuleEntry,
    pub(super) lineage: Lineage,
    pub(super) order_by: Box<str>,
    /// All other actions count as done.
    pub(super) progress: Progress,
    /// The recorded input, unless it is too large. The actions of one input share it.
    pub(super) event: Option<Arc<[u8]>>,
}

/// The ID of the rule that published a message, which is its `clientid`, and its lineage. `None`: rules skip the message.
pub(crate) type Origin = Option<(Arc<str>, Lineage)>;

/// What remains to be done for the outputs of rules.
#[derive(Debug, Default)]
pub struct RuleEffects {
    pub(crate) republications: VecDeque<Republication>,
    /// Entries for action buffers, whose levels include them already.
    pub appends: Vec<Append>,
    /// Whether the `appends` of the control plane stay on this node of a cluster, so that they need no majority.
    pub is_node_local: bool,
    /// Reports for the control plane.
    pub reports: Vec<RuleReport>,
    /// Republications and their bytes so far, including those that have been sent.
    pub(super) used: (usize, usize),
}

impl RuleEffects {
    /// Whether nothing remains to be done.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.republications.is_empty() && self.appends.is_empty() && self.reports.is_empty()
    }

    /// Whether so much has been collected that it should be submitted before more is.
    #[must_use]
    pub const fn is_half_full(&self) -> bool {
        self.used.0 >= RULE_JOB_MESSAGES_MAX / 2 || self.used.1 >= RULE_JOB_BYTES_MAX / 2
    }

    /// Adds a message that rules skip: that of a fallback action.
    pub fn republish_directly(&mut self, message: &Republished<'_>) {
        let message = to_message(message, (REPUBLISHED, Provenance::NONE), Instant::ZERO);
        self.republications.push_back(Republication {
            message,
            origin: None,
            pending: None,
        });
    }

    /// Adds a message of the hook `name`, unless the effects are full. It raises no message event, to prevent an endless loop.
    pub fn publish_for_hook(&mut self, name: &str, message: &HookMessage, now: Instant) {
        let (messages, bytes) = self.used;
        if messages >= RULE_JOB_MESSAGES_MAX || bytes >= RULE_JOB_BYTES_MAX {
            return;
        }
        let message = Republished {
            topic: message.topic.as_ref(),
            payload: &message.payload,
            properties: &[],
            qos: message.qos,
            retain: message.retain,
            expiry_interval_s: None,
        };
        let message = to_message(&message, (FROM_MESSAGE_EVENT, Provenance::NONE), now);
        self.used = (messages + 1, bytes + message.cost_bytes());
        let lineage = Lineage {
            is_from_message_event: true,
            ..Lineage::default()
        };
        let origin = Some((name.into(), lineage));
        self.republications.push_back(Republication {
            message,
            origin,
            pending: None,
        });
    }
}

pub(super) fn to_message(
    message: &Republished<'_>,
    (publisher, provenance): (PublisherId, Provenance<'_>),
    now: Instant,
) -> Arc<Message> {
    let message = MessageRef {
        topic: message.topic,
        payload: message.payload,
        properties: message.properties,
        qos: message.qos,
        retain: message.retain,
        expiry: Expiry::after(message.expiry_interval_s, now),
        received_at: now,
        publisher,
        provenance,
    };
    Arc::new(message.to_message())
}
