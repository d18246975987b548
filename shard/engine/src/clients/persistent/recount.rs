//! Measuring the stored queues of offline sessions in the background after a restart.

use store_model::Read;

use crate::clients::Clients;
use crate::clients::session::Session;
use crate::limits::{COUNT_STEPS_MAX, COUNTS_MAX};
use crate::persistence::ReadKind;

impl Clients {
    /// Whether recovered queues may still be unmeasured, and another read is allowed.
    pub(super) const fn is_measuring(&self) -> bool {
        self.store.unmeasured().is_some() && self.store.reads().len() < COUNTS_MAX
    }

    /// Whether the length of a recovered queue may still be unknown.
    pub(crate) fn awaits_measuring(&self, session: &Session) -> bool {
        session.never_loaded
            && session.disk.as_ref().is_none_or(|it| !it.is_measured)
            && (self.store.unmeasured().is_some() || self.store.reads().is_measuring())
    }

    /// Advances the scan for unmeasured queues.
    pub(super) fn advance_measuring(&mut self) {
        for _ in 0..COUNT_STEPS_MAX {
            let Some(index) = self.store.unmeasured().filter(|_| self.is_measuring()) else {
                return;
            };
            let next = self.sessions.key_from(index);
            self.store.set_unmeasured(next.map(|key| key.index() + 1));
            let Some(key) = next else { return };
            let session = self.sessions.get(key);
            // Other sessions are measured when a message arrives for them.
            if session.is_some_and(is_unmeasured) {
                self.read_session(key, ReadKind::Measure, |session| Read::Measure { session });
            }
        }
    }
}

const fn is_unmeasured(session: &Session) -> bool {
    session.never_loaded && session.disk.is_none()
}
