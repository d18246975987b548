//! The residency of an imported session. Its interval on the source ends when its tail is requested.

use store_model::{Number, Stay, Stays, UnixMillis};

use crate::clients::NOT_YET;

/// The residency of a session that is being imported.
#[derive(Debug, Default)]
pub(super) struct ImportedResidency {
    /// As the other node has told them; none if that has an earlier version.
    former: Vec<Stay>,
    /// When all nodes knew its subscriptions here.
    known_at: Option<UnixMillis>,
    /// All that has come waited under lower numbers.
    below: Number,
    /// The other node passes on what still comes there.
    pub(super) is_owed: bool,
}

impl ImportedResidency {
    /// The other node has told where the session has been.
    pub(super) fn hear(&mut self, stays: Stays) {
        self.former = stays.former;
    }

    /// All that came there before this time is in the rest.
    pub(crate) fn prolong(&mut self, until: UnixMillis) {
        if let Some(last) = self.former.last_mut() {
            last.until = until;
        }
    }

    /// What waited there under this number has come.
    pub(crate) fn take(&mut self, number: Number) {
        self.below = self.below.max(Number(number.0.saturating_add(1)));
    }

    /// All nodes know its subscriptions at `wall`.
    pub(super) const fn know(&mut self, wall: UnixMillis) {
        self.known_at = Some(wall);
    }

    /// What is known while it is on its way.
    pub(super) fn so_far(&self) -> Stays {
        let mut stays = self.in_the_end(NOT_YET, None, false);
        if let Some(last) = stays.former.last_mut() {
            last.epoch = 0;
        }
        stays
    }

    /// What is known when it is here at `wall`: with its rest, or only with what waited under numbers below `cut`. `is_whole`:
    /// nothing will come to the other node that does not come here.
    pub(super) fn in_the_end(
        &self,
        wall: UnixMillis,
        cut: Option<Number>,
        is_whole: bool,
    ) -> Stays {
        let mut former = self.former.clone();
        if let Some(last) = former.last_mut() {
            last.below = cut.unwrap_or(self.below);
            last.is_whole = is_whole && !self.is_owed;
        }
        let since = self.known_at.unwrap_or(wall);
        Stays { since, former }
    }
}
