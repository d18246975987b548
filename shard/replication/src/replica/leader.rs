//! A leader: replicates its log, commits entries and proposes changes of the ISR.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cluster_link::NodeId;
use cluster_link::link::Epoch;
use wire_message::Instant;

use super::progress::Progress;
use super::{AppendError, FollowerStatus, Settings};
use crate::limits::{RETRY_INTERVAL, UNCOMMITTED_ENTRIES_MAX};
use crate::log::{Entry, Log};
use crate::log_index::LogIndex;
use crate::map::{Command, Leader, Member, Partition, PartitionMap};
use crate::protocol::{AppendHeader, Message, Output};

/// The state of a leader during one epoch.
#[derive(Debug)]
pub(super) struct Leadership {
    settings: Settings,
    epoch: Epoch,
    /// The index of this epoch's first entry.
    epoch_start: LogIndex,
    partition: Partition,
    /// The other replicas that are live.
    followers: BTreeMap<NodeId, Progress>,
    /// The ISR proposed for the partition's revision. It may be in force already, so commits wait for its members too.
    proposal: Option<BTreeSet<NodeId>>,
    retry_at: Option<Instant>,
    /// Whether a follower has committed entries that this log lacks. Such a leader only resigns.
    is_behind: bool,
}

impl Leadership {
    /// Appends the epoch's first entry, whose commit also commits everything that earlier leaders left.
    pub(super) fn start(
        settings: Settings,
        epoch: Epoch,
        log: &mut Log,
        out: &mut Vec<Output>,
    ) -> Self {
        let data = Bytes::new();
        log.write(log.last(), vec![Entry { epoch, data }], out);
        Self {
            settings,
            epoch,
            epoch_start: log.last(),
            partition: Partition::default(),
            followers: BTreeMap::new(),
            proposal: None,
            retry_at: None,
            is_behind: false,
        }
    }

    /// Whether the first entry of this epoch is committed, so that appends are allowed.
    pub(super) fn is_established(&self, log: &Log) -> bool {
        log.committed() >= self.epoch_start
    }

    pub(super) const fn next_timeout(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Whether nothing is left to do but to tell the followers of a commit.
    pub(super) fn is_settled(&self, log: &Log) -> bool {
        let has_all = |it: &Progress| it.synced() == log.last();
        self.proposal.is_none() && !self.is_behind && self.followers.values().all(has_all)
    }

    pub(super) fn follower(&self, member: Member) -> Option<FollowerStatus> {
        let follower = self.followers.get(&member.node)?;
        (follower.member == member).then_some(FollowerStatus {
            epoch: self.epoch,
            synced: follower.synced(),
            needs_snapshot: follower.needs_snapshot,
        })
    }

    pub(super) fn append(
        &mut self,
        data: Bytes,
        log: &mut Log,
        out: &mut Vec<Output>,
    ) -> Result<(), AppendError> {
        if !self.is_established(log) {
            return Err(AppendError::NotLeader);
        }
        if log.last() - log.committed() >= UNCOMMITTED_ENTRIES_MAX {
            return Err(AppendError::Full);
        }
        let epoch = self.epoch;
        debug_assert_eq!(
            log.id(log.committed()).epoch,
            epoch,
            "a leader serves only after a commit in its own epoch"
        );
        if self.is_settled(log) {
            // The followers get a whole interval for this entry before they are probed.
            self.retry_at = None;
        }
        log.write(log.last(), vec![Entry { epoch, data }], out);
        Ok(())
    }

    pub(super) fn handle_map(&mut self, map: &PartitionMap, partition: &Partition, log: &Log) {
        if partition.revision != self.partition.revision {
            self.proposal = None;
        }
        self.partition.clone_from(partition);
        self.followers
            .retain(|id, it| partition.replicas.contains(id) && map.is_live(it.member));
        let live = partition
            .replicas
            .iter()
            .filter_map(|id| map.live_node(*id));
        for member in live.map(|node| node.member) {
            if member != self.settings.member {
                let follower = self.followers.entry(member.node);
                follower.or_insert_with(|| Progress::new(member, log));
            }
        }
    }

    pub(super) fn handle_message(&mut self, from: Member, message: &Message, log: &Log) {
        // Unless a disk has gone back in time, all that earlier leaders have committed precedes this epoch.
        let is_new = !self.is_established(log);
        let follower = self.followers.get_mut(&from.node);
        let Some(follower) = follower.filter(|it| it.member == from) else {
            return;
        };
        match *message {
            Message::Ack {
                epoch, committed, ..
            }
            | Message::Reject {
                epoch,
                hint: committed,
            } if is_new && epoch == self.epoch && committed >= self.epoch_start => {
                self.is_behind = true;
            }
            Message::Ack {
                epoch,
                matched,
                synced,
                committed,
            } if epoch == self.epoch && synced <= matched && matched <= log.last() => {
                follower.handle_ack(matched, synced, committed);
            }
            Message::Reject { epoch, hint } if epoch == self.epoch => {
                follower.handle_reject(hint, log);
            }
            Message::Append(..) | Message::Ack { .. } | Message::Reject { .. } => {}
        }
    }

    /// Does whatever has become possible or due. Called after every event.
    pub(super) fn advance(&mut self, log: &mut Log, now: Instant, out: &mut Vec<Output>) {
        let is_retry = self.retry_at.take_if(|at| *at <= now).is_some();
        if self.is_behind {
            return self.resign(now, out);
        }
        self.commit(log, out);
        for follower in self.followers.values_mut() {
            follower.track_lag(log, now);
            let header = |previous| AppendHeader {
                epoch: self.epoch,
                previous: log.id(previous),
                committed: log.committed(),
            };
            if is_retry && follower.retry(log, now) {
                let notice = Message::Append(header(log.last()), Vec::new());
                out.push(Output::SendLater(follower.member, notice));
            }
            while let Some(indexes) = follower.next_batch(log) {
                let header = header(indexes.start.previous());
                out.push(Output::Replicate(follower.member, header, indexes));
            }
        }
        if self.proposal.is_none() || is_retry {
            self.proposal = self.proposal.take().or_else(|| self.better_isr(log, now));
            out.extend(self.proposal.clone().map(|isr| {
                Output::Propose(Command::ChangeIsr {
                    partition: self.settings.partition,
                    revision: self.partition.revision,
                    isr,
                })
            }));
        }
        if self.proposal.is_some() || self.followers.values().any(|it| !it.is_current(log)) {
            self.retry_at.get_or_insert(now + RETRY_INTERVAL);
        }
    }

    fn resign(&mut self, now: Instant, out: &mut Vec<Output>) {
        if self.retry_at.is_none() {
            self.retry_at = Some(now + RETRY_INTERVAL);
            let leader = Leader {
                member: self.settings.member,
                epoch: self.epoch,
            };
            out.push(Output::Propose(Command::Resign(
                self.settings.partition,
                leader,
            )));
        }
    }

    /// Whether the ISR is large enough and live, so that another leader would not have to wait for a catch-up either.
    pub(super) fn has_live_isr(&self) -> bool {
        let is_live =
            |id: &NodeId| *id == self.settings.member.node || self.followers.contains_key(id);
        self.partition.isr.len() >= self.partition.min_isr && self.partition.isr.iter().all(is_live)
    }

    /// Commits the entries that all members of the current and the proposed ISR have synced, since
    /// any of them could become the next leader.
    fn commit(&self, log: &mut Log, out: &mut Vec<Output>) {
        let proposed = self.proposal.iter().flatten();
        let synced = (self.partition.isr.iter().chain(proposed))
            .filter(|id| **id != self.settings.member.node)
            .map(|id| {
                self.followers
                    .get(id)
                    .map_or(LogIndex::ORIGIN, Progress::synced)
            })
            .fold(log.synced(), LogIndex::min);
        if synced >= self.epoch_start && self.partition.isr.len() >= self.partition.min_isr {
            let was_established = self.is_established(log);
            log.commit(synced, out);
            if !was_established {
                debug_assert_eq!(
                    log.committed(),
                    log.last(),
                    "a leader begins with its whole log committed"
                );
                out.push(Output::Leading(self.epoch));
            }
        }
    }

    /// The replicas that keep up, if they are enough and differ from the ISR.
    fn better_isr(&self, log: &Log, now: Instant) -> Option<BTreeSet<NodeId>> {
        let isr = &self.partition.isr;
        // A new leader's commit index may be behind its predecessor's. The start of its epoch never is.
        let needed = log.committed().max(self.epoch_start);
        let in_sync = (self.followers.iter())
            .filter(|(_, it)| it.lag(now) < self.settings.lag_timeout)
            .filter(|(id, it)| isr.contains(id) || it.synced() >= needed)
            .map(|(id, _)| *id)
            .chain([self.settings.member.node]);
        let count = in_sync.clone().count();
        let differs = count != isr.len() || in_sync.clone().any(|id| !isr.contains(&id));
        (differs && count >= self.partition.min_isr).then(|| in_sync.collect())
    }
}
