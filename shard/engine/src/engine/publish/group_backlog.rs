//! Messages queued for offline (absent) members of a shared subscription go to a member that connects.
//!
//! The member's shard pulls them: it asks each shard of the node in turn to redispatch one page,
//! and asks for the next only while a connected member's queue is empty. Messages that were sent
//! to the absent member and are unacknowledged stay with it.
//!
//! Other nodes walk their own shards, and return the cursor after each page.

mod stored;

use core::ops::Bound;
use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::link::Backlog;
use shard_topics::{GroupId, SessionIndex};
use store_model::{EntryKey, Number};
use wire_message::{Instant, ShardId};

use self::stored::BacklogRead;
use crate::clients::{Clients, TimerId};
use crate::engine::cluster::Cluster;
use crate::interface::{Address, BacklogPage, BacklogQuery, Outputs, RingMessage};
use crate::key::SessionKey;
use crate::routing::{Request, Rings, Router};
use crate::settings::ShardInfo;

/// Time for messages that were routed while no member was connected to reach their queues.
const START_DELAY: Duration = Duration::from_millis(100);

/// Pause after a page, and while no member has room.
pub(super) const PAUSE: Duration = Duration::from_millis(8);

/// The maximum number of groups visited in one call.
pub(super) const STEPS_MAX: usize = 64;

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

    fn cursor(&self, is_request: bool) -> Backlog {
        let BacklogQuery {
            group,
            member,
            after,
        } = self.query;
        Backlog {
            is_request,
            group,
            shard: self.shard.0,
            member,
            after: after.map(|it| (it.session.0, it.priority, it.number.0)),
        }
    }
}

/// Pulls in progress: at most one per group and role, and one request at a time.
#[derive(Debug, Default)]
pub(crate) struct GroupBacklog {
    pulls: BTreeMap<(u64, Role), Pull>,
    /// The group that had its turn last.
    last: (u64, Role),
    /// The pull with an outstanding request.
    outstanding: Option<Pull>,
    is_armed: bool,
    /// Stored queues that are being read, by the shard that asked.
    reads: BTreeMap<ShardId, BacklogRead>,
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

    /// Whether a page has been requested and is not yet redispatched.
    pub(super) const fn has_request(&self) -> bool {
        self.outstanding.is_some()
    }

    pub(super) const fn timer_fired(&mut self) {
        self.is_armed = false;
    }

    /// Advances the current pull, unless a member has restarted it meanwhile.
    /// Returns the cursor to send if the member's node decides when to continue.
    pub(super) fn advance(
        &mut self,
        page: BacklogPage,
        shards: usize,
    ) -> Option<(Address, Backlog)> {
        let mut pull = self.outstanding.take()?;
        if let Some(query) = page.next {
            pull.query = query;
        } else if pull.shard.index() + 1 < shards {
            pull.shard = ShardId(pull.shard.0 + 1);
            pull.query = BacklogQuery::first(pull.query.group);
        } else {
            return None;
        }
        if page.pause
            && let Role::For(member) = pull.role
        {
            return Some((member, pull.cursor(false)));
        }
        self.pulls.entry(pull.key()).or_insert(pull);
        None
    }
}

/// What the engine must do for the pull whose turn it is.
pub(super) enum PullStep {
    /// Continue with the next pull.
    Skip,
    /// Send this cursor to another node.
    Remote(Address, Backlog),
    /// Redispatch a page of this shard's queues.
    Local(BacklogQuery),
}

/// Schedules pulls, and finds the messages in absent members' queues.
pub(crate) struct BacklogHandler<'a> {
    pub(crate) group_backlog: &'a mut GroupBacklog,
    pub(crate) clients: &'a mut Clients,
    pub(crate) rings: &'a mut Rings,
    pub(crate) router: &'a Router,
    pub(crate) cluster: &'a Cluster,
    pub(crate) info: &'a ShardInfo,
}

impl BacklogHandler<'_> {
    /// Starts pulls for a group after a member has connected or subscribed.
    pub(crate) fn pull(&mut self, group: GroupId) {
        let query = BacklogQuery::first(self.router.index().group(group).hash());
        let (not_before, shard) = (self.clients.now + START_DELAY, ShardId(0));
        let nodes = self.cluster.reached_nodes().iter().map(Some);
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
        self.arm_timer(not_before);
    }

    /// Pulls for all groups, because a change of leaders has disconnected members.
    pub(crate) fn pull_all(&mut self) {
        let index = self.router.index();
        let online = index.group_ids().filter(|id| index.group(*id).online() > 0);
        for group in online.collect::<Vec<_>>() {
            self.pull(group);
        }
    }

    /// Continues a pull for, or from, another node.
    pub(crate) fn handle_cursor(&mut self, from: Address, cursor: Backlog, now: Instant) {
        let (role, shard) = if cursor.is_request {
            // The cursor may come from an incarnation with more shards.
            let shard = Some(ShardId(cursor.shard)).filter(|it| it.index() < self.info.shards);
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
        self.arm_timer(now + PAUSE);
    }

    pub(super) fn arm_timer(&mut self, at: Instant) {
        let backlog = &mut *self.group_backlog;
        if !backlog.pulls.is_empty() && !core::mem::replace(&mut backlog.is_armed, true) {
            self.clients.schedule(at, TimerId::GroupBacklog);
        }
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

    pub(super) fn next_absent_member(&self, query: BacklogQuery) -> Option<(GroupId, SessionKey)> {
        let id = self.router.index().group_by_hash(query.group)?;
        let group = self.router.index().group(id);
        let may_have_messages = |index: &SessionIndex| {
            let session = self.clients.sessions.at(index.0);
            session.is_some_and(|(_, session)| {
                let on_disk = session.disk.as_ref().is_some_and(|it| it.entries() > 0);
                session.connection.is_none()
                    && (session.never_loaded || on_disk || !session.queue.is_empty())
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

    /// Gives the next pull its turn. Returns `None` if there is none, or if it now waits for another shard.
    pub(super) fn step(&mut self, now: Instant, out: &mut Outputs) -> Option<PullStep> {
        let pull = self.group_backlog.next()?;
        let has_room = match pull.role {
            Role::For(_) => Some(true),
            Role::Local | Role::From(_) => self.member_has_room(pull.query.group),
        };
        if has_room == Some(false) || now < pull.not_before {
            return Some(PullStep::Skip);
        }
        self.group_backlog.pulls.remove(&pull.key());
        if has_room.is_none() {
            return Some(PullStep::Skip);
        }
        if let Role::From(node) = pull.role {
            return Some(PullStep::Remote(node, pull.cursor(true)));
        }
        self.group_backlog.outstanding = Some(pull);
        if pull.shard == self.info.shard {
            return Some(PullStep::Local(pull.query));
        }
        let id = self.rings.register(Request::GroupBacklog);
        let request = RingMessage::GroupBacklog(id, Box::new(pull.query));
        self.rings.push(pull.shard, request, out);
        None
    }
}
