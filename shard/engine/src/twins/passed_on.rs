//! What a session remembers because a node that it has left may pass messages on to it.

use cluster_link::link::Leavers;
use shard_session::Delivery;

use super::{Memory, Twins, Way};
use crate::connection::SessionKey;
use crate::limits::ASIDE_MAX;

impl Memory {
    const fn may_be_leaver(&self) -> bool {
        self.is_leaver || self.passed_on.is_some()
    }
}

impl Twins {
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
        self.sessions.get(&key).is_some_and(Memory::may_be_leaver)
            && self.note(key, !message, Way::Own)
    }

    /// Notes a message that is passed on; whether it was delivered before.
    pub(super) fn note_passed_on(&mut self, key: SessionKey, message: u64) -> bool {
        self.begin_leaver(key);
        self.note(key, !message, Way::Older)
    }
}
