//! One copy of a partition: takes the role that the map gives it.

mod follower;
mod leader;
mod progress;

use core::time::Duration;

use bytes::Bytes;
use cluster_link::link::Epoch;
use wire_message::Instant;

use self::follower::Follower;
use self::leader::Leadership;
use crate::limits::UNCOMMITTED_ENTRIES_MAX;
use crate::log::{Log, LogId};
use crate::log_index::LogIndex;
use crate::map::{Leader, Member, PartitionId, PartitionMap, Version};
use crate::protocol::{ChunkHeader, Input, Output};

/// Why an entry was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// There was no [`Output::Leading`], or [`Output::Deposed`] has followed it.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// Try again after the next [`Output::Apply`].
    #[error("{UNCOMMITTED_ENTRIES_MAX} entries are waiting for their commit")]
    Full,
}

/// The replication state machine of one partition on one node. An incarnation creates at most one per partition.
#[derive(Debug)]
pub struct Replica {
    settings: Settings,
    map_version: Version,
    leader: Option<Leader>,
    role: Role,
    log: Log,
}

/// What a leader knows about a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerStatus {
    pub(crate) epoch: Epoch,
    pub(crate) synced: LogIndex,
    pub(crate) needs_snapshot: bool,
}

#[derive(Clone, Copy, Debug)]
struct Settings {
    member: Member,
    partition: PartitionId,
    lag_timeout: Duration,
}

#[derive(Debug)]
enum Role {
    Idle,
    Follower(Follower),
    Leader(Box<Leadership>),
}

impl Replica {
    /// Creates a replica that waits for a map. As leader, it removes from the ISR a follower that is `lag_timeout` behind.
    #[must_use]
    pub const fn new(
        member: Member,
        partition: PartitionId,
        lag_timeout: Duration,
        log: Log,
    ) -> Self {
        Self {
            settings: Settings {
                member,
                partition,
                lag_timeout,
            },
            map_version: Version(0),
            leader: None,
            role: Role::Idle,
            log,
        }
    }

    /// Appends an entry and returns its index. It is committed if [`Output::Apply`] names that before [`Output::Deposed`].
    ///
    /// # Errors
    ///
    /// If this replica does not lead, or too many entries are uncommitted.
    pub fn append(
        &mut self,
        data: Bytes,
        now: Instant,
        out: &mut Vec<Output>,
    ) -> Result<LogIndex, AppendError> {
        let Role::Leader(leadership) = &mut self.role else {
            return Err(AppendError::NotLeader);
        };
        leadership.append(data, &mut self.log, out)?;
        leadership.advance(&mut self.log, now, out);
        Ok(self.log.last())
    }

    /// Handles an event.
    pub fn handle_input(&mut self, input: Input<'_>, now: Instant, out: &mut Vec<Output>) {
        match (input, &mut self.role) {
            (Input::Map(map), _) => self.handle_map(map, out),
            (Input::Message(..), Role::Idle) => {}
            (Input::Message(from, message), Role::Follower(follower)) => {
                follower.handle_message(from, message, &mut self.log, out);
            }
            (Input::Message(from, message), Role::Leader(leadership)) => {
                leadership.handle_message(from, &message, &self.log);
            }
            (Input::Synced(id), role) => {
                self.log.mark_synced(id);
                if let Role::Follower(follower) = role {
                    follower.acknowledge(&self.log, out);
                }
            }
        }
        self.handle_timeout(now, out);
    }

    /// Retransmits, and detects lagging followers.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Vec<Output>) {
        if let Role::Leader(leadership) = &mut self.role {
            leadership.advance(&mut self.log, now, out);
        }
    }

    /// When [`Self::handle_timeout`] is due. An idle partition has no timer and sends nothing.
    #[must_use]
    pub const fn next_timeout(&self) -> Option<Instant> {
        match &self.role {
            Role::Leader(leadership) => leadership.next_timeout(),
            Role::Idle | Role::Follower(_) => None,
        }
    }

    /// Whether a write or a change of the map can depend on [`Self::next_timeout`]. Otherwise the timeout may come late.
    pub(crate) fn has_urgent_timeout(&self) -> bool {
        matches!(&self.role, Role::Leader(it) if it.next_timeout().is_some() && !it.is_settled(&self.log))
    }

    /// The commit index, if this replica leads and should be able to advance it.
    pub(crate) fn pending_commit(&self) -> Option<LogIndex> {
        let is_due = self.log.committed() < self.log.last()
            && matches!(&self.role, Role::Leader(it) if it.has_live_isr());
        is_due.then(|| self.log.committed())
    }

    /// The entry before the first stored one.
    pub(crate) fn trimmed(&self) -> LogId {
        self.log.id(self.log.trimmed())
    }

    pub(crate) fn last(&self) -> LogId {
        self.log.id(self.log.last())
    }

    /// Empties the log of a replica that has no role, or has just become a follower.
    pub(crate) fn clear(&mut self) {
        self.log.reset(LogId::default());
    }

    /// Stops replicating the entries up to an applied one.
    pub(crate) fn trim(&mut self, through: LogIndex) {
        self.log.trim(through);
    }

    /// `None` unless this replica leads, and `member` is a live follower.
    pub(crate) fn follower(&self, member: Member) -> Option<FollowerStatus> {
        match &self.role {
            Role::Leader(leadership) => leadership.follower(member),
            Role::Idle | Role::Follower(_) => None,
        }
    }

    /// Whether the driver must install a chunk, before it performs `out`.
    pub(crate) fn accept_chunk(
        &mut self,
        from: Member,
        header: ChunkHeader,
        out: &mut Vec<Output>,
    ) -> bool {
        match &mut self.role {
            Role::Follower(follower) => follower.accept_chunk(from, header, &mut self.log, out),
            Role::Idle | Role::Leader(_) => false,
        }
    }

    fn handle_map(&mut self, map: &PartitionMap, out: &mut Vec<Output>) {
        let member = self.settings.member;
        let partition = map.partition(self.settings.partition);
        let Some(partition) = partition.filter(|_| map.version() > self.map_version) else {
            return;
        };
        self.map_version = map.version();
        // A map that names this incarnation is newer than any that an earlier one has followed. So a restart cannot bring
        // back an old epoch, although none is stored.
        let takes_part = map.is_live(member) && partition.replicas.contains(&member.node);
        let leader = partition.leader.filter(|_| takes_part);
        if leader != self.leader {
            if matches!(&self.role, Role::Leader(it) if it.is_established(&self.log)) {
                out.push(Output::Deposed);
            }
            self.leader = leader;
            self.role = match leader {
                None => Role::Idle,
                Some(leader) if leader.member == member => Role::Leader(Box::new(
                    Leadership::start(self.settings, leader.epoch, &mut self.log, out),
                )),
                Some(leader) => Role::Follower(Follower::new(leader)),
            };
        }
        if let Role::Leader(leadership) = &mut self.role {
            leadership.handle_map(map, partition, &self.log);
        }
    }
}
