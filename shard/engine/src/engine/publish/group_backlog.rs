//! Messages that wait for absent members of a shared subscription go to a member that connects.
//!
//! The member's shard pulls them: it asks each shard of the node in turn to redispatch one page,
//! and asks for the next only while a connected member's queue is empty. Messages that were sent
//! to the absent member and are unacknowledged stay with it.
//!
//! Other nodes walk their own shards, and return the cursor after each page.

use core::ops::Bound;
use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::link::{Backlog, Rpc};
use shard_topics::{GroupId, SessionIndex};
use store_model::{EntryKey, Number};
use wire_message::{Instant, ShardId};

use crate::clients::TimerId;
use crate::engine::Engine;
use crate::engine::shutdown::Stopping;
use crate::engine::storage::BacklogRead;
use crate::interface::{
    Address, BacklogPage, BacklogQuery, Outputs, RequestId, RingMessage, RingReply,
};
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
    role: Role,
    not_before: Instant,
    shard: ShardId,
    query: BacklogQuery,
}

/// Where the connected member and the queues of a pull are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    /// Both are on this node.
    #[default]
    Local,
    /// The queues are on another node.
    From(Address),
    /// The member is on another node, and has room for a page.
    For(Address),
}

impl Pull {
    const fn key(&self) -> (u64, Role) {
        (self.query.group, self.role)
    }

    fn rpc(&self, is_request: bool) -> Rpc {
        let BacklogQuery {
            group,
            member,
            after,
        } = self.query;
        Rpc::Backlog(Backlog {
            is_request,
            group,
            shard: self.shard.0,
            member,
            after: after.map(|it| (it.session.0, it.priority, it.number.0)),
        })
    }
}

/// Pulls in progress: at most one per group and role, and one request at a time.
#[derive(Debug, Default)]
pub(crate) struct GroupBacklog {
    pulls: BTreeMap<(u64, Role), Pull>,
    /// The group that had its turn last.
    last: (u64, Role),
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
}

impl Engine {
    /// A member of the group has connected or subscribed.
    pub(crate) fn pull_group_backlog(&mut self, group: GroupId) {
        let query = BacklogQuery::first(self.router.index().group(group).hash());
        let (not_before, shard) = (self.clients.now + START_DELAY, ShardId(0));
        let nodes = self.reached_nodes().iter().map(Some);
        let remote = nodes.map(|node| Role::From(Address { node, shard }));
        for role in remote.chain([Role::Local]) {
            let pull = Pull {
                role,
                not_before,
                shard,
                query,
            };
            // Further members restart the walk without delaying it.
            let known = self.group_backlog.pulls.entry(pull.key()).or_insert(pull);
            (known.shard, known.query) = (shard, query);
        }
        self.arm_group_backlog(not_before);
    }

    /// Pulls for all groups, because a change of leaders has disconnected members.
    pub(crate) fn pull_all_backlogs(&mut self) {
        let index = self.router.index();
        let online = index.group_ids().filter(|id| index.group(*id).online() > 0);
        for group in online.collect::<Vec<_>>() {
            self.pull_group_backlog(group);
        }
    }

    /// Continues a pull for, or from, another node.
    pub(crate) fn handle_backlog(&mut self, from: Address, cursor: Backlog, now: Instant) {
        let (role, shard) = if cursor.is_request {
            // The cursor may come from an incarnation with more shards.
            let shard = Some(ShardId(cursor.shard)).filter(|it| !self.is_node(*it));
            (Role::For(from), shard.unwrap_or_default())
        } else {
            (Role::From(from), ShardId(cursor.shard))
        };
        let after = cursor.after.map(|(session, priority, number)| EntryKey {
            session: Number(session),
            priority,
            number: Number(number),
        });
        let query = BacklogQuery {
            group: cursor.group,
            member: cursor.member,
            after,
        };
        let pull = Pull {
            role,
            not_before: now,
            shard,
            query,
        };
        let known = self.group_backlog.pulls.entry(pull.key()).or_insert(pull);
        if (shard, query) == (ShardId(0), BacklogQuery::first(query.group)) {
            (known.shard, known.query) = (shard, query);
        }
        self.arm_group_backlog(now + PAUSE);
    }

    /// Advances the pull that was asking, unless a member has restarted it meanwhile.
    fn advance_pull(&mut self, page: BacklogPage, now: Instant, out: &mut Outputs) {
        let Some(mut pull) = self.group_backlog.asking.take() else {
            return;
        };
        if let Some(query) = page.next {
            pull.query = query;
        } else if pull.shard.index() + 1 < self.info.shards {
            pull.shard = ShardId(pull.shard.0 + 1);
            pull.query = BacklogQuery::first(pull.query.group);
        } else {
            return;
        }
        if page.pause
            && let Role::For(member) = pull.role
        {
            self.send_rpc(member, pull.rpc(false), now, out);
        } else {
            self.group_backlog.pulls.entry(pull.key()).or_insert(pull);
        }
    }

    pub(crate) fn group_backlog_timer(&mut self, now: Instant, out: &mut Outputs) {
        self.group_backlog.is_armed = false;
        self.pull_pages(now, out);
    }

    /// The page that was asked for is redispatched.
    pub(crate) fn backlog_page_done(&mut self, page: BacklogPage, now: Instant, out: &mut Outputs) {
        self.advance_pull(page, now, out);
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
            let has_room = match pull.role {
                Role::For(_) => Some(true),
                Role::Local | Role::From(_) => self.member_has_room(pull.query.group),
            };
            if has_room == Some(false) || now < pull.not_before {
                continue;
            }
            self.group_backlog.pulls.remove(&pull.key());
            if has_room.is_none() {
                continue;
            }
            if let Role::From(node) = pull.role {
                self.send_rpc(node, pull.rpc(true), now, out);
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
            self.advance_pull(page, now, out);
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
