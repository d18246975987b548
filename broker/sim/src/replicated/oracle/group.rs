//! The required deliveries of the shared subscriptions. The first is in force from its first SUBACK, since that member never leaves.

use std::collections::BTreeSet;

use shard_replication::PartitionId;
use wire_message::Qos;

use super::{Oracle, Stored};
use crate::history::{Delivery, History, PublishId, SessionId};
use crate::replicated::context::{Context, PARTITIONS};
use crate::violation::{Checked, ensure};

/// Only shared subscriptions of stored sessions match it.
pub(in crate::replicated) const GROUP_TOPIC: &str = "h/8";

/// Half of the runs have this group too. One of its two members stops acknowledging, and exits.
pub(in crate::replicated) const SECOND_GROUP: &str = "$share/e/h/8";

/// The names of the first and the second group.
const NAMES: [&str; 2] = ["g", "e"];

/// What the leaving member of the second group has not acknowledged.
#[derive(Default)]
pub(in crate::replicated) struct Group {
    /// When it ended its session.
    pub(in crate::replicated) abandoned: BTreeSet<PublishId>,
    /// When it left its session behind. A failover may undo its deliveries of unacknowledged publishes.
    pub(in crate::replicated) left: BTreeSet<PublishId>,
}

impl Oracle {
    fn first_member(&self, history: &History) -> Option<&Stored> {
        let is_member = |it: &&Stored| it.of(history).group.as_deref() == Some(NAMES[0]);
        self.subscriptions.iter().find(is_member)
    }

    pub(in crate::replicated) fn is_first_member(
        &self,
        session: SessionId,
        history: &History,
    ) -> bool {
        self.first_member(history)
            .is_some_and(|it| it.session == session)
    }

    /// Checks that a message for the group has two copies, which may be in a member's queue or in any outbox.
    pub(super) fn check_group_copies(&mut self, id: PublishId, context: &mut Context) -> Checked {
        let (history, member) = (&context.history, self.first_member(&context.history));
        if !member.is_some_and(|it| it.of(history).expected.contains(&id)) {
            return Ok(());
        }
        context.stats.group_obligations += 1;
        let holds = (0..PARTITIONS).any(|it| self.logs.copies(PartitionId(it), id) >= 2);
        ensure(holds, "copies", || {
            format!("{id} for the group was acknowledged without two copies")
        })
    }

    pub(super) fn check_group(&self, history: &History) -> Checked {
        for name in NAMES {
            let mut seen = BTreeSet::new();
            let once = deliveries(history, name).filter(|it| it.qos == Qos::ExactlyOnce);
            let repeated = once
                .filter_map(|it| it.message)
                .find(|it| !seen.insert(*it));
            ensure(repeated.is_none(), "once_per_group", || {
                format!("group {name} got {repeated:?} twice")
            })?;
        }
        let [first, second] = NAMES.map(|name| {
            let settled = deliveries(history, name).filter(|it| it.is_acknowledged);
            settled.filter_map(|it| it.message).collect::<BTreeSet<_>>()
        });
        let is_acknowledged = |id: &&PublishId| history.message(**id).acknowledged.is_some();
        let left = self.group.left.difference(&second).find(is_acknowledged);
        ensure(left.is_none(), "redispatched", || {
            format!("{left:?} stays with a member that is gone")
        })?;
        let abandoned = self.group.abandoned.difference(&second).next();
        ensure(abandoned.is_none(), "redispatched", || {
            format!("{abandoned:?} ended with its member")
        })?;
        let expected = self
            .first_member(history)
            .map(|it| &it.of(history).expected);
        let missing = expected.and_then(|it| it.difference(&first).find(is_acknowledged));
        ensure(missing.is_none(), "shared", || {
            format!("no member got {missing:?}")
        })
    }
}

/// The deliveries to the members of a group, which have no other subscription.
fn deliveries<'a>(history: &'a History, name: &'a str) -> impl Iterator<Item = &'a Delivery> {
    let members = history.sessions.iter().filter(move |session| {
        let first = session.subscriptions.first();
        first.is_some_and(|it| it.group.as_deref() == Some(name))
    });
    members.flat_map(|it| &it.deliveries)
}
