//! The required deliveries of the shared subscription. It is in force from its first SUBACK, since that member never leaves.

use std::collections::BTreeSet;

use cluster_link::NodeId;
use shard_replication::PartitionId;
use wire_message::Qos;

use super::Oracle;
use crate::replicated::context::{Context, PARTITIONS};
use crate::violation::{Checked, Violation, ensure};

/// Only shared subscriptions of stored sessions match it.
pub(in crate::replicated) const GROUP_TOPIC: &str = "h/8";

/// Half of the runs have this group too. One of its two members stops acknowledging, and exits.
pub(in crate::replicated) const SECOND_GROUP: &str = "$share/e/h/8";

pub(in crate::replicated) fn is_shared(filter: &str) -> bool {
    filter.starts_with("$share/")
}

#[derive(Default)]
pub(super) struct Group {
    /// The messages that were sent while it was in force.
    expected: BTreeSet<usize>,
    delivered: BTreeSet<usize>,
    /// The QoS 2 deliveries, by the group's filter.
    qos2: BTreeSet<(&'static str, usize)>,
    /// What an ended member of the second group has left unacknowledged.
    abandoned: BTreeSet<usize>,
    /// The same for a member whose session remains. A failover may undo its deliveries of unacknowledged publishes.
    left: BTreeSet<usize>,
    /// What members of the second group have acknowledged.
    acknowledged: BTreeSet<usize>,
}

impl Oracle {
    fn first_member(&self) -> Option<usize> {
        self.subscriptions
            .iter()
            .position(|it| is_shared(it.filter) && it.filter != SECOND_GROUP)
    }

    pub(in crate::replicated) fn is_first_member(&self, client: usize) -> bool {
        self.first_member()
            .is_some_and(|it| self.subscriptions[it].client == client)
    }

    /// A message is sent, or sent again, through a session that runs on `host`.
    pub(super) fn sent_to_group(&mut self, message: usize, host: NodeId) {
        let sent = &self.messages[message];
        if !self
            .first_member()
            .is_some_and(|it| self.is_in_force(it, host))
        {
            self.group.expected.remove(&message);
        } else if sent.topic == GROUP_TOPIC && !sent.is_repeated {
            self.group.expected.insert(message);
        }
    }

    /// Checks that a message for the group has two copies, which may be in a member's queue or in any outbox.
    pub(super) fn check_group_copies(&self, message: usize, context: &mut Context) -> Checked {
        if !self.group.expected.contains(&message) {
            return Ok(());
        }
        context.stats.group_obligations += 1;
        let holds = (0..PARTITIONS).any(|it| self.logs.copies(PartitionId(it), message) >= 2);
        ensure(holds, "copies", || {
            format!("m{message} for the group was acknowledged without two copies")
        })
    }

    pub(in crate::replicated) fn delivered_to_group(
        &mut self,
        filter: &'static str,
        (message, qos): (usize, Qos),
        context: &mut Context,
    ) -> Checked {
        if filter == SECOND_GROUP {
            self.group.acknowledged.insert(message);
        } else {
            self.group.delivered.insert(message);
        }
        if qos != Qos::ExactlyOnce {
            return Ok(());
        }
        context.stats.group_qos2 += 1;
        ensure(
            self.group.qos2.insert((filter, message)),
            "once_per_group",
            || format!("{filter} got m{message} twice"),
        )
    }

    /// A member of the second group has ended its session without acknowledging these messages.
    pub(in crate::replicated) fn member_ended(
        &mut self,
        messages: &[usize],
        context: &mut Context,
    ) {
        context.stats.redispatch_obligations += messages.len() as u64;
        self.group.abandoned.extend(messages);
    }

    /// A member of the second group is gone for good without acknowledging these messages.
    pub(in crate::replicated) fn pod_exited(&mut self, messages: &[usize], context: &mut Context) {
        context.stats.redispatch_obligations += messages.len() as u64;
        self.group.left.extend(messages);
    }

    pub(super) fn check_group(&self) -> Checked {
        let mut left = self.group.left.difference(&self.group.acknowledged);
        if let Some(first) = left.find(|it| self.is_acknowledged(**it)) {
            return Err(Violation::new(
                "redispatched",
                format!("m{first} stays with a member that is gone"),
            ));
        }
        if let Some(first) = self
            .group
            .abandoned
            .difference(&self.group.acknowledged)
            .next()
        {
            return Err(Violation::new(
                "redispatched",
                format!("m{first} ended with its member"),
            ));
        }
        let mut missing = self.group.expected.difference(&self.group.delivered);
        match missing.find(|it| self.is_acknowledged(**it)) {
            Some(first) => Err(Violation::new("shared", format!("no member got m{first}"))),
            None => Ok(()),
        }
    }
}
