//! A deposed leader keeps its stored filters until the next leaders have announced theirs. They tell publishers which messages must wait.

use shard_replication::Stamp;
use shard_topics::Mark;
use wire_message::{Instant, ShardId};

use super::limits::{FILTER_RELEASES_PER_TICK_MAX, FILTERS_KEPT_FOR};
use crate::interface::{InterestOptions, Interested};

/// The filters that this shard owns, and that remain in force without their subscriptions.
///
/// In its methods, `stamp` is this node's fencing token, and `settled` the one that it had at the last status exchange.
#[derive(Debug, Default)]
pub(super) struct KeptFilters {
    /// No stored filter has been removed under a later token. `None` while none can be kept.
    since: Option<Stamp>,
    /// Each counts as a stored, non-shared subscription of that shard.
    filters: Vec<(Interested, ShardId)>,
    deadline: Option<Instant>,
}

impl KeptFilters {
    pub(super) const fn is_idle(&self) -> bool {
        self.filters.is_empty()
    }

    pub(super) fn handle_map(&mut self, stamp: Stamp) {
        self.since = stamp.has_begun().then_some(self.since.unwrap_or(stamp));
    }

    /// The token since which all filters have been kept. Updates of the filters carry it.
    pub(super) fn since(&self, stamp: Stamp) -> Stamp {
        self.since.unwrap_or(stamp)
    }

    /// Handles a withdrawal by `shard`. Returns whether its filter must remain.
    pub(super) fn keep(
        &mut self,
        ended: &Interested,
        shard: ShardId,
        stamp: Stamp,
        settled: Option<Stamp>,
    ) -> bool {
        let can_keep = match ended.options {
            InterestOptions::Plain(Mark::Transient) => return false,
            InterestOptions::Plain(Mark::Persistent) => true,
            // Other nodes look up such a group and its filter on different shards, so a route could miss both.
            InterestOptions::Member(..) => !ended.filter.as_str().starts_with(['+', '#']),
        };
        let is_kept = can_keep && self.is_keeping(stamp, settled);
        if is_kept {
            self.filters.push((ended.clone(), shard));
        } else {
            self.since = self.since.and(Some(stamp));
        }
        is_kept
    }

    /// Takes the next filters to remove.
    pub(super) fn release(
        &mut self,
        stamp: Stamp,
        settled: Option<Stamp>,
        now: Instant,
    ) -> Vec<(Interested, ShardId)> {
        if self.filters.is_empty()
            || self.is_keeping(stamp, settled)
                && now < *self.deadline.get_or_insert(now + FILTERS_KEPT_FOR)
        {
            return Vec::new();
        }
        (self.since, self.deadline) = (self.since.and(Some(stamp)), None);
        match self
            .filters
            .len()
            .saturating_sub(FILTER_RELEASES_PER_TICK_MAX)
        {
            0 => core::mem::take(&mut self.filters),
            rest => self.filters.split_off(rest),
        }
    }

    fn is_keeping(&self, stamp: Stamp, settled: Option<Stamp>) -> bool {
        settled.is_some_and(|it| it != stamp && self.since(stamp).covers(it))
    }
}

#[cfg(test)]
mod tests {
    use wire_message::FilterRef;

    use super::*;

    const LEADING: Stamp = Stamp::from_bits(4);
    const DEPOSED: Stamp = Stamp::from_bits(6);

    fn after_withdrawal() -> (KeptFilters, bool) {
        let mut kept = KeptFilters::default();
        let ended = Interested {
            filter: FilterRef::new("t").unwrap().to_owned(),
            options: InterestOptions::Plain(Mark::Persistent),
            partition: Some(0),
        };
        kept.handle_map(LEADING);
        assert!(!kept.keep(&ended, ShardId(0), LEADING, Some(LEADING)));
        kept.handle_map(DEPOSED);
        let is_kept = kept.keep(&ended, ShardId(0), DEPOSED, Some(LEADING));
        (kept, is_kept)
    }

    #[test]
    fn the_token_of_updates_changes_with_the_first_removal() {
        for (settled, now) in [
            (DEPOSED, Instant::ZERO),
            (LEADING, Instant::ZERO + FILTERS_KEPT_FOR),
        ] {
            let (mut kept, is_kept) = after_withdrawal();
            assert_eq!(kept.release(DEPOSED, Some(LEADING), Instant::ZERO), []);
            assert_eq!((is_kept, kept.since(DEPOSED)), (true, LEADING));
            assert_eq!(kept.release(DEPOSED, Some(settled), now).len(), 1);
            assert_eq!(kept.since(DEPOSED), DEPOSED);
        }
    }
}
