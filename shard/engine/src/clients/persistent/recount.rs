//! Measuring the stored queues of offline sessions in the background after a restart.

use store_model::Read;
use wire_message::Instant;

use crate::clients::session::Session;
use crate::clients::{Clients, TimerId};
use crate::key::SessionKey;
use crate::limits::{COUNT_STEPS_MAX, COUNTS_MAX};
use crate::persistence::ReadKind;

impl Clients {
    /// Whether recovered queues may still be unmeasured, and another read is allowed.
    pub(super) fn is_measuring(&self) -> bool {
        self.store.recount().is_active() && self.store.reads().len() < COUNTS_MAX
    }

    /// Whether the length of a recovered queue may still be unknown.
    pub(crate) fn awaits_measuring(&self, session: &Session) -> bool {
        session.never_loaded
            && session.disk.as_ref().is_none_or(|it| !it.is_measured)
            && (self.store.recount().is_active() || self.store.reads().is_measuring())
    }

    /// Advances the scan for unmeasured queues.
    pub(super) fn advance_measuring(&mut self) {
        for _ in 0..COUNT_STEPS_MAX {
            if !self.is_measuring() {
                return;
            }
            let find = |index| self.sessions.key_from(index).map(|key| (key.index(), key));
            if let Some(key) = self.store.recount_mut().advance(find)
                && self.sessions.get(key).is_some_and(is_unmeasured)
            {
                self.read_session(key, ReadKind::Measure, |session| Read::Measure { session });
            }
        }
    }

    /// Repeats a failed measurement later. It is also what finds the messages that the session holds for groups.
    pub(crate) fn fail_measuring(&mut self, key: SessionKey, now: Instant) {
        if let Some(disk) = self.sessions.get_mut(key).and_then(|it| it.disk.as_mut()) {
            disk.is_measuring = false;
        }
        if let Some(delay) = self.store.recount_mut().fail(key.index()) {
            self.timers.schedule(now + delay, TimerId::Recount);
        }
    }
}

/// A session for which a message has arrived is measured then.
fn is_unmeasured(session: &Session) -> bool {
    let disk = session.disk.as_ref();
    session.never_loaded && disk.is_none_or(|it| !it.is_measured && !it.is_measuring)
}
