//! Whether the store has work for the end of a turn.

use super::ReplicatedStore;

impl ReplicatedStore {
    /// Sets whether committed entries are held, so that only their net effect is applied.
    pub fn defer_applying(&mut self, defers: bool) {
        self.disk.set_holding(defers);
    }

    /// Whether [`Self::flush`] has left an event.
    #[must_use]
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Whether [`Self::poll`] and [`Self::flush`] would do nothing.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.events.is_empty()
            && self.sending.is_empty()
            && self.commits.is_idle()
            && self.disk.is_idle()
    }
}
