//! Measuring the stored queues of offline sessions in the background after a restart.

use store_model::Read;

use crate::clients::Clients;
use crate::clients::session::Session;
use crate::limits::{COUNT_STEPS_MAX, COUNTS_MAX};
use crate::persistence::ReadKind;

impl Clients {
    /// Whether recovered queues may still be unmeasured, and another read is allowed.
    pub(super) const fn is_counting(&self) -> bool {
        self.store.uncounted().is_some() && self.store.reads().len() < COUNTS_MAX
    }

    /// Advances the scan for unmeasured queues.
    pub(super) fn count_on(&mut self) {
        for _ in 0..COUNT_STEPS_MAX {
            let Some(index) = self.store.uncounted().filter(|_| self.is_counting()) else {
                return;
            };
            let next = self.sessions.key_from(index);
            self.store.set_uncounted(next.map(|key| key.index() + 1));
            let Some(key) = next else { return };
            let session = self.sessions.get(key);
            // Other sessions are measured when a message arrives for them.
            if session.is_some_and(is_uncounted) {
                self.ask(key, ReadKind::Measure, |session| Read::Measure { session });
            }
        }
    }
}

const fn is_uncounted(session: &Session) -> bool {
    session.unread && session.disk.is_none()
}
