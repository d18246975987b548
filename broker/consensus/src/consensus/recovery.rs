//! Restoring a majority after voters are lost for good.

use core::time::Duration;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};

use cluster_link::NodeId;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::{ATTEMPT_TIME, Consensus, LEADER_TIME, Shared};
use crate::group::{Group, Status};
use crate::limits::EARLIER_MAPS_MAX;
use crate::network::{MemberRequest, Request, call};
use crate::store::lock;
use crate::tick::{TICK, next_tick};
use crate::{CommittedMap, Parent, State};

/// How long one of two voters waits for the other after its shutdown, so that a restart needs no recovery.
const RESTART_TIME: Duration = Duration::from_secs(30);

/// A voter that is up this long after it announced its shutdown has restarted.
const SHUTDOWN_TIME: Duration = Duration::from_secs(10);

/// The pause between two checks for a majority.
const INTERVAL: Duration = TICK.saturating_mul(2);

/// The Raft ID of the voter that has announced its shutdown, and when.
///
/// It is not stored, so a node that restarts has none. Two running nodes thus never hold each other's, and at most one recovers.
#[derive(Default)]
pub(super) struct StopNotice(Mutex<Option<(u64, Instant)>>);

impl StopNotice {
    pub(super) fn record(&self, id: u64) {
        *lock(&self.0) = Some((id, Instant::now()));
    }

    /// The voter that has stopped and not come back. `has_majority` means that it is up.
    fn stopped(&self, has_majority: bool) -> Option<u64> {
        let mut notice = lock(&self.0);
        notice.take_if(|(_, at)| has_majority && at.elapsed() > SHUTDOWN_TIME);
        notice.map(|(id, _)| id)
    }
}

impl Consensus {
    /// Tells the other of two voters that this node is shutting down, so that it may continue alone. A voter that lacks
    /// acknowledged messages is not told.
    pub async fn announce_stop(&self) {
        let Some(running) = self.running() else {
            return;
        };
        let Shared { host, settings, .. } = &*self.0;
        if let [one, two] = &self.overview().voters[..]
            && [one, two].contains(&&settings.node)
        {
            let other = if *one == settings.node { two } else { one };
            // Without the notice, the other node waits for this one or for the operator.
            if self.is_in_every_isr(other) {
                _ = call::<()>(&**host, other, &Request::Stopping(running.id), ATTEMPT_TIME).await;
            }
        }
    }

    /// Whether a node has an in-sync replica of every partition.
    fn is_in_every_isr(&self, node: &str) -> bool {
        let current = self.applied().and_then(|it| it.state.partitions.clone());
        current
            .zip(NodeId::parse(node))
            .is_some_and(|(current, id)| {
                current.map.partitions().all(|(_, it)| it.isr.contains(&id))
            })
    }

    /// Bootstraps a new group with the newest state of the reachable members, which then join it. Returns its
    /// version.
    ///
    /// # Errors
    ///
    /// If the group has a majority, a voter is refused, this is not a core node, or the disk has failed.
    pub async fn recover(&self) -> Result<u64, String> {
        let Shared { host, settings, .. } = &*self.0;
        if !settings.is_core {
            return Err(
                "this node is a replicant: set `node.role = core` and restart it first".to_owned(),
            );
        }
        if self.has_refused_voter() {
            return Err("a core node runs a version that is too old for this one, and may still serve clients: see `skein cluster status`, and upgrade or stop it first".to_owned());
        }
        if !self.has_only_joining_nodes()
            && self
                .ask_leader::<u64>(|| MemberRequest::Version)
                .await
                .is_ok()
        {
            return Err("the core nodes have a majority: there is nothing to recover".to_owned());
        }
        let _replacing = self.0.replacing.lock().await;
        let running = self.running().ok_or("this node has no configuration log")?;
        let peers = host.peers().unwrap_or_default();
        let states = peers.iter().map(|peer| async {
            let answer = call(&**host, &peer.node, &Request::State, ATTEMPT_TIME).await;
            let (status, state): (Status, Arc<State>) = answer.ok()?;
            (status.group == Some(running.group)).then(|| (peer.node.clone(), state))
        });
        let states = join_all(states).await;
        let (mut newest, mut survivors) = (running.state(), vec![settings.node.clone()]);
        let position = |it: &State| {
            (
                it.version,
                it.partitions.as_ref().map(|it| it.map.version()),
            )
        };
        for (node, state) in states.into_iter().flatten() {
            survivors.push(node);
            if position(&state) > position(&newest) {
                newest = state;
            }
        }
        if let Some(map) = &mut Arc::make_mut(&mut newest).partitions {
            let voters = running.roster().voters;
            map.recover(
                survivors,
                voters.len() == 2 && voters.contains(&running.id),
                host.random(),
            );
        }
        let (version, founder) = (newest.version, host.random());
        let group = Group {
            generation: running.group.generation + 1,
            founder,
            ..running.group
        };
        self.replace(founder, group, newest)
            .await
            .map_err(|error| error.to_string())?;
        warn!(
            code = "config_recovered",
            version,
            "This node has recovered without a majority, as the first voter of a new configuration group"
        );
        Ok(version)
    }

    /// Such a voter is not lost, and may be in the majority.
    fn has_refused_voter(&self) -> bool {
        let voters = self.overview().voters;
        voters.iter().any(|it| self.0.host.is_refused(it))
    }

    /// Whether every node of the partition map is down. The others have neither sessions nor all users, even if they are a majority.
    fn has_only_joining_nodes(&self) -> bool {
        let Shared { host, settings, .. } = &*self.0;
        let peers = host.peers().unwrap_or_default();
        let up = peers.iter().filter(|it| it.is_up).map(|it| &it.node);
        let mut up = up
            .chain([&settings.node])
            .filter_map(|it| NodeId::parse(it));
        let current = self.applied().and_then(|it| it.state.partitions.clone());
        current.is_some_and(|it| up.all(|id| it.map.registration(id).is_none()))
    }

    /// Bootstraps a single-node group for a node that has left its cluster. It keeps its copies of the partitions, unless they
    /// were handed over.
    ///
    /// # Errors
    ///
    /// If the disk has failed.
    pub async fn secede(&self, is_handed_over: bool) -> io::Result<()> {
        let Shared { host, settings, .. } = &*self.0;
        let _replacing = self.0.replacing.lock().await;
        let mut state = self
            .running()
            .map_or_default(|it| State::clone(&it.state()));
        // Reset the creation times, so that the older cluster wins the merge when the node rejoins.
        let (founded_ms, founder) = (host.now_ms(), host.random());
        (state.since_ms, state.restored_ms) = (state.since_ms.and(Some(founded_ms)), None);
        if let Some(map) = &mut state.partitions {
            let survivors = Vec::from_iter((!is_handed_over).then(|| settings.node.clone()));
            map.recover(survivors, false, host.random());
            map.id.created_ms = founded_ms.max(map.id.created_ms + 1);
        }
        let group = Group {
            lineage: host.random(),
            founded_ms,
            generation: 0,
            founder,
        };
        self.replace(founder, group, Arc::new(state)).await
    }

    /// How long to wait before recovering, if the live voters have no majority and this node has
    /// the lowest ID among them.
    fn recovery_delay(&self) -> Option<Duration> {
        let Shared { host, settings, .. } = &*self.0;
        let (voters, peers) = (self.overview().voters, host.peers()?);
        let is_up = |node: &&String| {
            **node == settings.node || peers.iter().any(|it| it.is_up && it.node == **node)
        };
        let up = voters.iter().filter(is_up);
        let has_majority = 2 * up.clone().count() > voters.len();
        let is_first = !has_majority && up.min() == Some(&settings.node);
        let (stopped, ids) = (
            self.0.stop_notice.stopped(has_majority),
            self.running()?.roster().voters,
        );
        // An evacuated third node has no vote, but still has its replicas.
        let map = self.applied()?.state.partitions.clone()?.map;
        let is_pair = voters.len() == 2 && map.partitions().all(|(_, it)| it.replicas.len() <= 2);
        // A peer that is only unreachable may still serve clients.
        let has_stopped = is_pair && stopped.is_some_and(|it| ids.contains(&it));
        // A node of 0.7.0 sends its notice even if this one lacks acknowledged messages.
        let default = (has_stopped && self.is_in_every_isr(&settings.node)).then_some(RESTART_TIME);
        settings
            .map?
            .recover_after
            .or(default)
            .filter(|_| is_first && !self.has_only_joining_nodes() && !self.has_refused_voter())
    }
}

impl CommittedMap {
    /// Continues the map on `survivors` under a new ID, and records the old one as its parent.
    /// `is_current` means that no later version can have been committed without them.
    fn recover(&mut self, survivors: Vec<String>, is_current: bool, random: u64) {
        let mut ids: BTreeSet<_> = survivors
            .iter()
            .filter_map(|it| NodeId::parse(it))
            .collect();
        let map = Arc::make_mut(&mut self.map);
        if !map.recover(&ids, is_current) {
            // Any survivor may have set the lost sessions aside. One that has not says so in its next report.
            ids.retain(|id| map.registration(*id).is_some());
            map.await_imports(ids);
        }
        let mut earlier: Vec<_> = self.lineage().skip(1).collect();
        if earlier.len() > EARLIER_MAPS_MAX {
            // The first map stays, since it identifies the cluster.
            earlier.remove(EARLIER_MAPS_MAX - 1);
        }
        self.parent = Some(Parent {
            id: self.id,
            earlier,
            is_lossless: survivors.is_empty(),
            survivors,
        });
        self.id.random = random;
    }
}

/// Recovers the group once it has had no majority for `cluster.recover_after`. Runs until it is
/// aborted.
pub(super) async fn run(consensus: Consensus) {
    let mut waited = Duration::ZERO;
    loop {
        // Counting the rounds leaves out any time for which the process was suspended.
        sleep_until(next_tick(INTERVAL)).await;
        waited += INTERVAL;
        match consensus.recovery_delay() {
            // `recover` spends the rest of the delay looking for a leader.
            Some(delay) if waited + LEADER_TIME < delay => continue,
            // After a failure the wait begins again.
            Some(_) => _ = Box::pin(consensus.recover()).await,
            None => {}
        }
        waited = Duration::ZERO;
    }
}
