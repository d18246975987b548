//! Making room at the limit for all queues: the longest offline queues give up what shorter ones have borrowed.
//!
//! No index of lengths is kept, because every queued message would pay for it. Instead, the sessions are searched when the
//! quota fills, and again when the queues that were found have shrunk by a sixteenth.

use core::time::Duration;
use std::collections::BTreeMap;

use wire_message::Instant;

use crate::clients::session::Session;
use crate::clients::{Clients, TimerId};
use crate::key::SessionKey;
use crate::limits::{EVICTION_QUEUES_MAX, EVICTION_READS_MAX, EVICTION_STEPS_MAX};
use crate::persistence::{QueueLength, Quota};

/// When a debt is looked at again, if neither a message nor a reply of the store does that.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The pause after a search that has found nothing to evict, and the age at which a refusal repeats a search.
const REST: Duration = Duration::from_secs(5);

/// The search for the longest queues, and its result.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    /// The session index at which a search continues.
    cursor: Option<u32>,
    /// The longest queues, by their length at the time of the search and their session index.
    longest: BTreeMap<(u64, u32), SessionKey>,
    /// When the last search ended, and whether it found nothing.
    searched: (Instant, bool),
    /// When the timer fires, if it is armed.
    timer: Option<Instant>,
}

impl Session {
    /// The length of its queue on disk.
    pub(crate) fn queue_length(&self, quota: &Quota) -> QueueLength {
        let disk = self.disk.as_ref();
        QueueLength {
            tenant: quota.tenant_of(&self.client),
            bytes: disk.map_or(0, |it| it.whole_bytes()),
        }
    }
}

impl Clients {
    /// Whether a session's oldest messages can be evicted for those of other sessions.
    fn can_yield(&self, session: &Session) -> bool {
        session.disk.as_ref().is_some_and(|it| it.can_evict())
            && !session.is_front_loaded()
            && self.settings.zone(session.zone).queue.overflow.evicts()
    }

    /// Whether they must be evicted now.
    pub(super) fn must_yield(&self, key: SessionKey) -> bool {
        let quota = self.store.quota();
        let is_longest =
            |it| self.can_yield(it) && quota.is_longest(Session::queue_length(it, quota), 0);
        quota.has_debt() && self.sessions.get(key).is_some_and(is_longest)
    }

    /// Begins a search for the longest queues, unless one is in progress. On a small shard it also ends here.
    pub(super) fn rank_queues(&mut self) {
        if self.eviction.cursor.is_none() {
            self.eviction.cursor = Some(0);
            self.eviction.longest.clear();
            self.continue_search();
        }
    }

    fn continue_search(&mut self) {
        for _ in 0..EVICTION_STEPS_MAX {
            let Some(index) = self.eviction.cursor else {
                return;
            };
            let next = self.sessions.key_from(index);
            self.eviction.cursor = next.map(|key| key.index() + 1);
            let Some(key) = next else {
                return self.end_search();
            };
            let (session, quota) = (self.sessions.get(key), self.store.quota());
            let queue = session
                .filter(|it| self.can_yield(it))
                .map(|it| it.queue_length(quota));
            if let Some(queue) = queue.filter(|it| quota.is_ranked(*it, 0)) {
                let longest = &mut self.eviction.longest;
                longest.insert((queue.bytes, key.index()), key);
                if longest.len() > EVICTION_QUEUES_MAX {
                    longest.pop_first();
                }
            }
        }
        self.arm_eviction(Duration::from_nanos(1));
    }

    fn end_search(&mut self) {
        let longest = self.eviction.longest.last_key_value();
        let bytes = longest.map_or(0, |((bytes, _), _)| *bytes);
        self.store.quota_mut().set_longest(bytes);
        self.eviction.searched = (self.now, bytes == 0);
    }

    /// Searches again from time to time while messages are refused, because longer queues may have gone offline.
    pub(super) fn refresh_ranking(&mut self) {
        if self.now >= self.eviction.searched.0 + REST && !self.store.quota().has_room(0) {
            self.rank_queues();
        }
    }

    /// Evicts from the longest queues until the debt is paid, as far as that needs no wait for the store.
    pub(super) fn pay_debt(&mut self) {
        if self.eviction.cursor.is_some() {
            return;
        }
        self.trim_longest();
        let (searched_at, found_nothing) = self.eviction.searched;
        let is_resting = found_nothing && self.now < searched_at + REST;
        if self.eviction.longest.is_empty() && !is_resting && self.store.quota().has_debt() {
            self.rank_queues();
            self.trim_longest();
        }
        if self.store.quota().has_debt() {
            self.arm_eviction(RETRY_INTERVAL);
        }
    }

    /// Trims the queues that the last search has found, and forgets those that are no longer among the longest.
    fn trim_longest(&mut self) {
        let (mut below, mut reading) = ((u64::MAX, u32::MAX), 0);
        while self.eviction.cursor.is_none()
            && reading < EVICTION_READS_MAX
            && let Some((&place, &key)) = self.eviction.longest.range(..below).next_back()
        {
            below = place;
            if self.must_yield(key) {
                self.trim(key);
            }
            if !self.store.quota().has_debt() {
                return;
            }
            if self.must_yield(key) {
                reading += 1;
                continue;
            }
            self.eviction.longest.remove(&place);
            if let Some(disk) = self.sessions.disk_of(key) {
                disk.forget_candidates();
            }
        }
    }

    fn arm_eviction(&mut self, delay: Duration) {
        let at = self.now + delay;
        if self.eviction.timer.is_none_or(|armed| at < armed) {
            self.eviction.timer = Some(at);
            self.timers.schedule(at, TimerId::Eviction);
        }
    }

    /// Tells the other shards what this one's queues use, and makes room for theirs.
    pub(crate) fn exchange_quota(&mut self) {
        if self.store.quota_mut().exchange() {
            self.arm_eviction(RETRY_INTERVAL);
        }
    }

    /// Continues the search, or the eviction.
    pub(crate) fn eviction_timer(&mut self) {
        if self.eviction.timer.take_if(|at| *at <= self.now).is_some() {
            self.continue_search();
            self.exchange_quota();
            self.pay_debt();
        }
    }
}
