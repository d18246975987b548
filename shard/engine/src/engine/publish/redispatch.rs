//! Redispatching the shared deliveries of disconnected clients, and the pages that `group_backlog.rs` pulls.
//!
//! Deliveries are offered to the other members of their groups. If there are none they stay in flight, and the client gets them
//! again, under their packet ids, when it is back: MQTT 5.0 section 4.8.2 allows both.

use std::sync::Arc;

use cluster_link::link::Rpc;
use shard_topics::{GroupRoute, PendingRoute};
use store_model::Answer;
use wire_message::{Instant, ShardId};

use super::group_backlog::{PAUSE, PullStep, STEPS_MAX};
use crate::clients::Redispatch;
use crate::engine::Engine;
use crate::engine::shutdown::Stopping;
use crate::interface::{BacklogPage, BacklogQuery, Outputs, RequestId, RingReply};
use crate::key::SessionKey;
use crate::limits::GROUP_BACKLOG_PAGE_MAX;

impl Engine {
    /// Marks a session as offline in its groups and redispatches its pending shared deliveries.
    pub(crate) fn go_offline_in_groups(&mut self, key: SessionKey, out: &mut Outputs) {
        self.set_group_presence(key, false, out);
        self.redispatch_sent(key);
        self.redispatch_queued(key);
    }

    /// Handles a connection that closed before it finished resuming its session.
    pub(crate) fn abort_resume(&mut self, key: SessionKey, out: &mut Outputs) {
        let session = self.clients.sessions.get(key);
        if session.is_some_and(|session| session.connection.is_none()) {
            // During a takeover, the session still counted as online.
            self.go_offline_in_groups(key, out);
            self.clients.evict_loaded_queue(key);
        }
    }

    fn redispatch_sent(&mut self, key: SessionKey) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        for (packet_id, delivery) in session.outbound.group_deliveries() {
            let Some(bits) = delivery.group() else {
                continue;
            };
            let group = self.router.group_hash(bits);
            let offer = Redispatch {
                session: key,
                since: session.detached_at,
                packet_id,
                record: delivery.record(),
            };
            self.internal
                .push_redispatch(Arc::clone(delivery.message()), group, offer);
        }
    }

    /// Whether a group has a member besides the disconnected one.
    ///
    /// Offline members count, since the session may expire before its client returns. Without a
    /// `route`, only this shard is considered.
    pub(super) fn has_other_member(&self, group: u64, route: Option<&PendingRoute>) -> bool {
        if let Some(route) = route {
            let mut groups = route.route().groups.iter();
            let found = groups.find(|found| found.hash == group);
            let members = |found: &GroupRoute| {
                let shards = found.shards.iter();
                shards
                    .map(|shard| shard.online + shard.offline)
                    .sum::<u32>()
            };
            return found.is_some_and(|found| members(found) > 1);
        }
        let found = self.router.index().group_by_hash(group);
        found.is_some_and(|id| self.router.index().group(id).members().len() > 1)
    }

    pub(crate) fn group_backlog_timer(&mut self, now: Instant, out: &mut Outputs) {
        self.group_backlog.timer_fired();
        self.pull_pages(now, out);
    }

    /// Continues after the requested page has been redispatched.
    pub(crate) fn backlog_page_done(&mut self, page: BacklogPage, now: Instant, out: &mut Outputs) {
        self.advance_pull(page, now, out);
        if page.pause {
            self.backlog_handler().arm_timer(now + PAUSE);
        } else {
            self.pull_pages(now, out);
        }
    }

    /// Handles another shard's request for a page.
    pub(crate) fn answer_backlog(
        &mut self,
        from: ShardId,
        id: RequestId,
        query: BacklogQuery,
        out: &mut Outputs,
    ) {
        if let Some(page) = self.redispatch_page(from, Some(id), query) {
            Self::answer(from, RingReply::GroupBacklog(id, Box::new(page)), out);
        }
    }

    /// Redispatches a page of the next absent member's queue; `None` if the store is read first.
    fn redispatch_page(
        &mut self,
        from: ShardId,
        id: Option<RequestId>,
        mut query: BacklogQuery,
    ) -> Option<BacklogPage> {
        let Some((group, key)) = self.backlog_handler().next_absent_member(query) else {
            return Some(BacklogPage {
                next: None,
                pause: false,
            });
        };
        if query.member != key.index() {
            (query.member, query.after) = (key.index(), None);
        }
        let again = |query| {
            Some(BacklogPage {
                next: Some(query),
                pause: true,
            })
        };
        if self.internal.len() >= GROUP_BACKLOG_PAGE_MAX {
            return again(query);
        }
        if self.clients.stored(key).is_some() {
            let is_reading = self.backlog_handler().start_read(from, id, key, query);
            return if is_reading { None } else { again(query) };
        }
        let mut left = GROUP_BACKLOG_PAGE_MAX;
        self.redispatch_queued_if(key, |delivery| {
            let is_taken = left > 0 && delivery.group() == Some(group.to_bits());
            left -= usize::from(is_taken);
            is_taken
        });
        again(if left == 0 {
            query
        } else {
            query.next_member()
        })
    }

    fn pull_pages(&mut self, now: Instant, out: &mut Outputs) {
        if self.group_backlog.has_request() || self.stopping != Stopping::No {
            return;
        }
        for _ in 0..STEPS_MAX {
            match self.backlog_handler().step(now, out) {
                None => return,
                Some(PullStep::Skip) => {}
                Some(PullStep::Remote(node, cursor)) => {
                    self.send_rpc(node, Rpc::Backlog(cursor), now, out);
                }
                Some(PullStep::Local(query)) => {
                    let Some(page) = self.redispatch_page(self.info.shard, None, query) else {
                        return;
                    };
                    self.advance_pull(page, now, out);
                    if page.pause {
                        break;
                    }
                }
            }
        }
        self.backlog_handler().arm_timer(now + PAUSE);
    }

    fn advance_pull(&mut self, page: BacklogPage, now: Instant, out: &mut Outputs) {
        if let Some((member, cursor)) = self.group_backlog.advance(page, self.info.shards) {
            self.send_rpc(member, Rpc::Backlog(cursor), now, out);
        }
    }

    /// Redispatches the page that the store has read for shard `from`.
    pub(crate) fn group_backlog_read(
        &mut self,
        from: ShardId,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(page) = self.backlog_handler().handle_read(from, answer) else {
            return;
        };
        if let Some((key, number)) = page.session {
            for (record, message) in &page.entries {
                let removal = self
                    .clients
                    .begin_entry_move(key, number, Some(*record), None);
                self.redispatch(Arc::clone(message), page.group, removal);
            }
            self.backlog_handler().finish_read(key, &page.entries);
        }
        match page.request {
            Some(id) => Self::answer(from, RingReply::GroupBacklog(id, Box::new(page.reply)), out),
            None => self.backlog_page_done(page.reply, now, out),
        }
    }
}
