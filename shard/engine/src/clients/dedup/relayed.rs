//! Duplicate filtering for messages that a session's former nodes relay to it.

use cluster_link::link::Leavers;
use shard_session::Delivery;

use super::{CopySource, MergeDedup, SeenCopies};
use crate::key::SessionKey;
use crate::limits::ASIDE_MAX;

/// Joined to the hash of a message by exclusive or, as those of nodes are, this names the copies that have come by the other ways.
const DELIVERED: u64 = u64::MAX;

/// And this the most that any one node has passed on.
const PASSED_ON: u64 = u64::MAX - 1;

impl SeenCopies {
    const fn may_be_leaver(&self) -> bool {
        self.is_leaver || self.passed_on.is_some()
    }
}

impl MergeDedup {
    /// Messages may be passed on to a session, until all nodes have been there for long enough.
    pub(crate) fn begin_leaver(&mut self, key: SessionKey) {
        let memory = self.sessions.entry(key).or_default();
        (memory.is_leaver, memory.is_lasting) = (true, true);
    }

    pub(crate) fn is_leaver(&self, key: SessionKey) -> bool {
        self.sessions.get(&key).is_some_and(|it| it.is_leaver)
    }

    /// A session awaits the rest of an older one. What is passed on may overtake that.
    pub(crate) fn begin_rest(&mut self, key: SessionKey) {
        let memory = self.sessions.entry(key).or_default();
        memory.passed_on.get_or_insert_default();
    }

    pub(crate) fn awaits_rest(&self, key: SessionKey) -> bool {
        let memory = self.sessions.get(&key);
        memory.is_some_and(|memory| memory.passed_on.is_some())
    }

    /// Whether what is passed on waits for the rest: because the session is on its way, or because it is not known yet that it
    /// `is_meant`.
    pub(crate) fn puts_behind_rest(
        &mut self,
        key: SessionKey,
        is_meant: bool,
        passed_on: impl FnOnce() -> (Delivery, Leavers),
    ) -> bool {
        let memory = self.sessions.get_mut(&key);
        let memory = memory.filter(|memory| !is_meant || !memory.is_here());
        let waiting = memory.and_then(|memory| memory.passed_on.as_mut());
        let Some(waiting) = waiting.filter(|waiting| waiting.len() < ASIDE_MAX) else {
            return false;
        };
        waiting.push(passed_on());
        true
    }

    /// The rest is awaited no longer; what has waited for it.
    pub(crate) fn end_rest(&mut self, key: SessionKey) -> Vec<(Delivery, Leavers)> {
        let memory = self.sessions.get_mut(&key);
        memory
            .and_then(|it| it.passed_on.take())
            .unwrap_or_default()
    }

    /// Notes a message that is about to be delivered; whether it was passed on before.
    pub(super) fn note_delivered(&mut self, key: SessionKey, message: u64) -> bool {
        self.sessions
            .get(&key)
            .is_some_and(SeenCopies::may_be_leaver)
            && self.count_up(key, message ^ DELIVERED) <= self.copies(key, message ^ PASSED_ON)
    }

    /// Notes a message that a `node` passes on; whether it has come before. Of messages that are alike a session gets as many as
    /// have come by any one way.
    pub(super) fn note_passed_on(&mut self, key: SessionKey, message: u64, node: u64) -> bool {
        self.begin_leaver(key);
        let copies = self.count_up(key, message ^ node);
        if copies <= self.copies(key, message ^ PASSED_ON) {
            return true;
        }
        self.count_up(key, message ^ PASSED_ON);
        // Of where it was before only deliveries count: what was passed on there may still wait, and come along as one.
        let name = message ^ DELIVERED;
        let memory = self.sessions.get(&key);
        let before = memory.and_then(|it| it.inherited.get(&name));
        copies <= self.copies(key, name).max(before.copied().unwrap_or(0))
    }

    /// How many copies are counted under a name.
    fn copies(&self, key: SessionKey, name: u64) -> i32 {
        let copies = self.sessions.get(&key).and_then(|it| it.surplus.get(&name));
        copies.copied().unwrap_or(0)
    }

    /// Counts one more; how many there are now.
    fn count_up(&mut self, key: SessionKey, name: u64) -> i32 {
        let before = self.copies(key, name);
        self.note(key, name, CopySource::Own);
        before + 1
    }
}
