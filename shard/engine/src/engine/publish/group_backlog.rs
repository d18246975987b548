//! Messages that wait for absent members of a shared subscription go to a member that connects.
//!
//! The member's shard pulls them: it asks each shard of the node in turn to redispatch one page,
//! and asks for the next only while a connected member's queue is empty. Messages that were sent
//! to the absent member and are unacknowledged stay with it.

use core::ops::Bound;
use core::time::Duration;
use std::collections::BTreeMap;

use shard_topics::{GroupId, SessionIndex};
use wire_message::{Instant, ShardId};

use crate::clients::TimerId;
use crate::engine::Engine;
use crate::engine::shutdown::Stopping;
use crate::engine::storage::BacklogRead;
use crate::interface::{BacklogPage, BacklogQuery, Outputs, RequestId, RingMessage, RingReply};
use crate::key::SessionKey;
use crate::limits::GROUP_BACKLOG_PAGE_MAX;
use crate::routing::Request;

/// Time for messages that were routed while no member was connected to reach their queues.
const START_DELAY: Duration = Duration::from_millis(100);

/// Pause after a page, and while no member has room.
const PAUSE: Duration = Duration::from_millis(8);

/// Groups looked at in one call.
const STEPS_MAX: usize = 64;

/// The walk over all shards for one group.
#[derive(Clone, Copy, Debug)]
struct Pull {
    not_before: Instant,
    shard: ShardId,
    query: BacklogQuery,
}

/// Pulls in progress: at most one per local group, and one request at a time.
#[derive(Debug, Default)]
pub(crate) struct GroupBacklog {
    pulls: BTreeMap<u64, Pull>,
    /// The group that had its turn last.
    last: u64,
    /// The pull whose answer is awaited.
    asking: Option<Pull>,
    is_armed: bool,
    /// Stored queues that are being read, by the shard that asked.
    pub(crate) reads: BTreeMap<ShardId, BacklogRead>,
}

impl GroupBacklog {
    /// The next pull, round robin.
    fn next(&mut self) -> Option<Pull> {
        let later = self
            .pulls
            .range((Bound::Excluded(self.last), Bound::Unbounded));
        let (group, pull) = later.chain(&self.pulls).next()?;
        self.last = *group;
        Some(*pull)
    }

    /// Advances the pull that was asking, unless a member has restarted it meanwhile.
    fn advance(&mut self, page: BacklogPage, shards: usize) {
        let Some(mut pull) = self.asking.take() else {
            return;
        };
        if let Some(query) = page.next {
            pull.query = query;
        } else if pull.shard.index() + 1 < shards {
            pull.shard = ShardId(pull.shard.0 + 1);
            pull.query = BacklogQuery::first(pull.query.group);
        } else {
            return;
        }
        self.pulls.entry(pull.query.group).or_insert(pull);
    }
}

impl Engine {
    /// A member of the group has connected or subscribed.
    pub(crate) fn pull_group_backlog(&mut self, group: GroupId) {
        let group = self.router.index().group(group).hash();
        let pull = Pull {
            not_before: self.clients.now + START_DELAY,
            shard: ShardId(0),
            query: BacklogQuery::first(group),
        };
        // Further members restart the walk without delaying it.
        let known = self.group_backlog.pulls.entry(group).or_insert(pull);
        (known.shard, known.query) = (pull.shard, pull.query);
        self.arm_group_backlog(pull.not_before);
    }

    pub(crate) fn group_backlog_timer(&mut self, now: Instant, out: &mut Outputs) {
        self.group_backlog.is_armed = false;
        self.pull_pages(now, out);
    }

    /// The page that was asked for is redispatched.
    pub(crate) fn backlog_page_done(&mut self, page: BacklogPage, now: Instant, out: &mut Outputs) {
        self.group_backlog.advance(page, self.info.shards);
        if page.pause {
            self.arm_group_backlog(now + PAUSE);
        } else {
            self.pull_pages(now, out);
        }
    }

    fn arm_group_backlog(&mut self, at: Instant) {
        let backlog = &mut self.group_backlog;
        if !backlog.pulls.is_empty() && !core::mem::replace(&mut backlog.is_armed, true) {
            self.clients.schedule(at, TimerId::GroupBacklog);
        }
    }

    fn pull_pages(&mut self, now: Instant, out: &mut Outputs) {
        if self.group_backlog.asking.is_some() || self.stopping != Stopping::No {
            return;
        }
        for _ in 0..STEPS_MAX {
            let Some(pull) = self.group_backlog.next() else {
                return;
            };
            let has_room = self.member_has_room(pull.query.group);
            if has_room == Some(false) || now < pull.not_before {
                continue;
            }
            self.group_backlog.pulls.remove(&pull.query.group);
            if has_room.is_none() {
                continue;
            }
            self.group_backlog.asking = Some(pull);
            if pull.shard != self.info.shard {
                let id = self.rings.register(Request::GroupBacklog);
                let entry = RingMessage::GroupBacklog(id, Box::new(pull.query));
                self.rings.push(pull.shard, entry, out);
                return;
            }
            let Some(page) = self.redispatch_page(pull.shard, None, pull.query) else {
                return;
            };
            self.group_backlog.advance(page, self.info.shards);
            if page.pause {
                break;
            }
        }
        self.arm_group_backlog(now + PAUSE);
    }

    /// Whether one of the first connected members on this shard has an empty queue; `None` if none
    /// is connected.
    fn member_has_room(&self, group: u64) -> Option<bool> {
        let index = self.router.index();
        let group = index.group(index.group_by_hash(group)?);
        let online = group.members()[..group.online()].iter().take(STEPS_MAX);
        let sessions = online.filter_map(|member| self.clients.sessions.at(member.session.0));
        let connected = sessions.filter(|(_, session)| session.connection.is_some());
        connected.map(|(_, session)| session.is_drained()).max()
    }

    /// Another shard asks for a page.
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
        let Some((group, key)) = self.next_absent_member(query) else {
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
            let is_reading = self.read_group_backlog(from, id, key, query);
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

    fn next_absent_member(&self, query: BacklogQuery) -> Option<(GroupId, SessionKey)> {
        let id = self.router.index().group_by_hash(query.group)?;
        let group = self.router.index().group(id);
        let may_have_messages = |index: &SessionIndex| {
            let session = self.clients.sessions.at(index.0);
            session.is_some_and(|(_, session)| {
                let on_disk = session.disk.as_ref().is_some_and(|it| it.entries() > 0);
                session.connection.is_none()
                    && (session.unread || on_disk || !session.queue.is_empty())
            })
        };
        let absent = group.members()[group.online()..]
            .iter()
            .map(|it| it.session);
        let later = absent.filter(|index| index.0 >= query.member);
        let next = later.filter(may_have_messages);
        let next = next.min_by_key(|index| index.0)?;
        Some((id, self.clients.session_key(next)))
    }
}
