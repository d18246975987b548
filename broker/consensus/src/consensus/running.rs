//! A running Raft instance. It is replaced when the node joins another group.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{Config, RaftMetrics, SnapshotPolicy};
use tokio::sync::{Mutex, watch};
use tokio::time::sleep_until;

use super::{Applied, Settings};
use crate::group::{Backup, Group, Member, Status};
use crate::limits::ENTRIES_MAX;
use crate::network::Network;
use crate::store::{LogStore, Record, StateMachine};
use crate::tick::{TICK, next_tick};
use crate::voters::Roster;
use crate::{Host, Raft, State, Types};

/// How long the reply to a heartbeat may take. It must be below the election timeout.
const HEARTBEAT_TIMEOUT_MS: u64 = 700;

pub(crate) struct Running {
    pub(crate) id: u64,
    pub(crate) group: Group,
    pub(crate) raft: Raft,
    /// Held while the leader changes the membership.
    pub(crate) changing: Mutex<()>,
    record: watch::Receiver<Record>,
}

impl Running {
    pub(super) async fn start(
        host: Arc<dyn Host>,
        settings: &Settings,
        (log, machine): (LogStore, StateMachine),
    ) -> io::Result<Self> {
        // An election starts after the leader's lease, which is the maximum, plus one timeout. With a partition map it must end
        // within the failover timeout.
        let (election_timeout_min, election_timeout_max) = if settings.map.is_some() {
            (750, 1100)
        } else {
            (1000, 2000)
        };
        let config = Config {
            // openraft uses this as the timeout of a heartbeat too, and a leader without replies commits nothing.
            // So `send_heartbeats` sets the pace.
            heartbeat_interval: HEARTBEAT_TIMEOUT_MS,
            enable_heartbeat: false,
            election_timeout_min,
            election_timeout_max,
            install_snapshot_timeout: 10_000,
            enable_pre_vote: Some(true),
            // No Raft ID is reused, so a log goes back only if a disk is rolled back by hand. The leader then refills it
            // instead of stalling. See "Log reversion" in design/cluster-configuration.md.
            allow_log_reversion: Some(true),
            max_payload_entries: ENTRIES_MAX,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(ENTRIES_MAX),
            max_in_snapshot_log_to_keep: 0,
            ..Config::default()
        };
        let config = Arc::new(config.validate().map_err(io::Error::other)?);
        let (id, record) = (machine.id, machine.record.subscribe());
        let group = record.borrow().group;
        let raft = Raft::new(id, config, Network(host), log, machine).await;
        let raft = raft.map_err(io::Error::other)?;
        if id == group.founder && !raft.is_initialized().await.map_err(io::Error::other)? {
            let members = BTreeMap::from([(
                id,
                Member {
                    node: settings.node.clone(),
                },
            )]);
            raft.initialize(members).await.map_err(io::Error::other)?;
        }
        tokio::spawn(send_heartbeats(raft.clone()));
        Ok(Self {
            id,
            group,
            raft,
            changing: Mutex::default(),
            record,
        })
    }

    pub(super) async fn stop(&self) {
        // It fails only if the task has panicked, and has stopped then.
        _ = self.raft.shutdown().await;
    }

    /// Succeeds if a majority still follows this member, once it has applied all that was committed.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), String> {
        // The confirming heartbeat may wait for an earlier one.
        let read_index = LinearizerOption::new(Some(Duration::ZERO), true)
            .with_wait_timeout(Duration::from_millis(2 * HEARTBEAT_TIMEOUT_MS));
        let confirmed = self.raft.ensure_linearizable(read_index).await;
        confirmed.map(drop).map_err(|error| error.to_string())
    }

    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.record.borrow().state)
    }

    pub(super) fn applied(&self) -> Applied {
        Applied {
            lineage: self.group.lineage,
            state: self.state(),
        }
    }

    /// Waits for a state for which `is_wanted` holds. Never returns if the member stops first.
    pub(super) async fn wait_for(&self, is_wanted: impl Fn(&Applied) -> bool) -> Applied {
        let mut record = self.record.clone();
        loop {
            record.mark_unchanged();
            let applied = self.applied();
            if is_wanted(&applied) {
                return applied;
            }
            if record.changed().await.is_err() {
                return core::future::pending().await;
            }
        }
    }

    pub(crate) fn status(&self) -> Status {
        let state = self.state();
        let backup = |(lineage, changed_ms)| Backup {
            lineage,
            version: state.version,
            changed_ms,
        };
        Status {
            group: Some(self.group),
            id: self.id,
            is_core: false,
            rack: 0,
            since_ms: state.since_ms,
            backup: state.origin.zip(state.restored_ms).map(backup),
            map: state.partitions.as_ref().map(|it| it.id),
        }
    }

    fn read<T>(&self, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
        read(&self.raft.metrics().borrow_watched())
    }

    pub(super) fn is_alive(&self) -> bool {
        self.read(|metrics| metrics.running_state.is_ok())
    }

    /// Whether a leader with this vote can have a snapshot that ends at `last`. `openraft` panics on any other.
    pub(crate) fn can_install(&self, vote: &VoteOf<Types>, last: Option<LogIdOf<Types>>) -> bool {
        let applied = self.record.borrow().applied;
        last.is_none_or(|last| {
            last.leader_id <= vote.leader_id
                && applied.is_none_or(|it| last <= it || last.index > it.index)
        })
    }

    /// The Raft ID and the node ID of the last known leader.
    pub(crate) fn leader(&self) -> Option<(u64, String)> {
        self.read(|metrics| {
            let id = metrics.current_leader?;
            Some((id, metrics.membership_config.get_node(&id)?.node.clone()))
        })
    }

    pub(crate) fn roster(&self) -> Roster {
        self.read(|metrics| {
            let members = metrics.membership_config.nodes();
            Roster {
                members: members.map(|(id, member)| (*id, member.clone())).collect(),
                voters: metrics.membership_config.voter_ids().collect(),
            }
        })
    }

    /// Whether the last change of the membership is committed in full.
    pub(super) fn is_membership_committed(&self) -> bool {
        !self.is_joint()
            && self.read(|metrics| metrics.membership_config == metrics.committed_membership_config)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader().is_some_and(|(id, _)| id == self.id)
    }

    /// Starts a transfer of the leadership to another voter that has answered. False if there is none.
    pub(crate) async fn transfer_leadership(&self, statuses: &BTreeMap<String, Status>) -> bool {
        let roster = self.roster();
        let successor = roster.live_voters(statuses).find(|id| *id != self.id);
        match successor {
            Some(id) => self.raft.trigger().transfer_leader(id).await.is_ok(),
            None => false,
        }
    }

    /// Whether the membership is in joint consensus.
    pub(crate) fn is_joint(&self) -> bool {
        self.read(|metrics| {
            metrics
                .membership_config
                .membership()
                .get_joint_config()
                .len()
                > 1
        })
    }
}

/// Runs until the member stops. Only a leader sends anything, in the same wake-up as its reports.
async fn send_heartbeats(raft: Raft) {
    while raft.trigger().heartbeat().await.is_ok() {
        sleep_until(next_tick(TICK)).await;
    }
}
