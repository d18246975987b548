//! How long a node stays excluded after a fault that tends to return.

use core::time::Duration;

use wire_message::Instant;

use super::Exclusion;
use crate::limits::RELAPSES_MAX;

/// An exclusion that outlasts its cause by one failover timeout, which doubles with each relapse.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// The reason for the last exclusion, and its end.
    last: Option<(Exclusion, Instant)>,
    relapses: u32,
}

impl Backoff {
    /// Begins an exclusion, or extends the ongoing one, which keeps its reason.
    pub(super) fn extend(&mut self, reason: Exclusion, timeout: Duration, now: Instant) {
        let ongoing = self.ongoing(now);
        if ongoing.is_none() {
            let memory = timeout * (1 << RELAPSES_MAX);
            let recent = self.last.filter(|(_, until)| now.since(*until) < memory);
            self.relapses = recent.map_or(0, |_| RELAPSES_MAX.min(self.relapses + 1));
        }
        self.last = Some((
            ongoing.unwrap_or(reason),
            now + timeout * (1 << self.relapses),
        ));
    }

    pub(super) fn ongoing(&self, now: Instant) -> Option<Exclusion> {
        self.last
            .and_then(|(reason, until)| (now < until).then_some(reason))
    }

    pub(super) const fn is_relapse(&self) -> bool {
        self.relapses > 0
    }
}
