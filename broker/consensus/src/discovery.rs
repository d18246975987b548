//! The background task: polling other nodes, joining a group that outranks this one, and updating
//! the membership on the leader.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, info, warn};

use crate::group::Status;
use crate::network::{Request, call};
use crate::tick::{TICK, next_tick};
use crate::voters::Roster;
use crate::{Consensus, Peer, State, voters};

/// How long a node may take to answer a status request.
pub(crate) const POLL_TIME: Duration = Duration::from_secs(1);

/// How long a node may take to send its state, and a change of membership to commit.
const TRANSFER_TIME: Duration = Duration::from_secs(5);

/// The pause before a member, or a node that did not answer, is polled again.
const RETRY: Duration = Duration::from_secs(1);

/// The last poll of a node that is up.
#[derive(Clone, Copy, Debug)]
struct Poll {
    at: Instant,
    status: Option<Status>,
}

pub(crate) struct Discovery {
    consensus: Consensus,
    polls: BTreeMap<String, Poll>,
    /// The failure that was logged last.
    failure: Option<String>,
}

impl Discovery {
    pub(crate) async fn run(consensus: Consensus) {
        let mut discovery = Self {
            consensus,
            polls: BTreeMap::new(),
            failure: None,
        };
        loop {
            let shared = Arc::clone(&discovery.consensus.0);
            if let Some(peers) = shared
                .host
                .peers()
                .filter(|_| !shared.is_retired.load(Ordering::Relaxed))
            {
                let failure = discovery.round(&peers).await.err();
                if let Some(error) = failure.as_ref().filter(|_| failure != discovery.failure) {
                    warn!(
                        code = "config_log_failed",
                        error, "The configuration log can't be written"
                    );
                }
                discovery.failure = failure;
            }
            _ = timeout_at(next_tick(TICK), shared.wake_discovery.notified()).await;
        }
    }

    /// Polls the peers, then joins a higher-ranking group or, on the leader, updates the
    /// membership.
    async fn round(&mut self, peers: &[Peer]) -> Result<(), String> {
        self.consensus.restart_if_failed().await?;
        let roster = self
            .consensus
            .running()
            .map_or_default(|running| running.roster());
        self.poll(peers, &roster).await;
        let (shared, own) = (&self.consensus.0, self.consensus.status());
        let mut statuses = self.statuses();
        let best =
            statuses
                .iter()
                .fold(None, |best: Option<(&String, &Status)>, (node, status)| {
                    let is_better = status.outranks(best.map_or(&own, |(_, best)| best));
                    if is_better {
                        Some((node, status))
                    } else {
                        best
                    }
                });
        if let Some((node, _)) = best {
            return self.join(node).await;
        }
        let Some(running) = self.consensus.running() else {
            return Ok(());
        };
        let is_member = |status: &Status| roster.members.contains_key(&status.id);
        let settled = statuses.values().chain([&own]).all(is_member) && !running.is_joint();
        let polled = self.polls.keys().cloned();
        shared.settled.send_replace(if settled {
            polled.collect()
        } else {
            Vec::new()
        });
        if running.is_leader() {
            let node = shared.settings.node.clone();
            statuses.insert(node.clone(), own);
            if roster.wanted(&own, peers, &statuses).voters != roster.voters {
                // An old status would return the vote to a node that has resigned since, and is about to stop.
                self.polls.retain(|_, poll| poll.status.is_none());
                self.poll(peers, &roster).await;
                statuses = self.statuses();
                statuses.insert(node, own);
            }
            let reconciled = timeout(
                TRANSFER_TIME,
                voters::reconcile(&running, (&own, &roster), peers, &statuses),
            )
            .await;
            if let Ok(Err(error)) = reconciled {
                debug!(
                    code = "config_members_unchanged",
                    error, "Could not change the members of the configuration group"
                );
            }
        }
        Ok(())
    }

    fn statuses(&self) -> BTreeMap<String, Status> {
        let polls = self.polls.iter();
        polls
            .filter_map(|(node, poll)| Some((node.clone(), poll.status?)))
            .collect()
    }

    /// Polls all nodes that are not known as members, and the member that was polled longest ago. The leader also polls all
    /// voters, and those that are draining in every round, so that it notices at once when one resigns.
    async fn poll(&mut self, peers: &[Peer], roster: &Roster) {
        let is_leader = self.consensus.running().is_some_and(|it| it.is_leader());
        let up = || peers.iter().filter(|peer| peer.is_up);
        self.polls
            .retain(|node, _| up().any(|peer| peer.node == *node));
        let oldest = self.polls.values().map(|poll| poll.at).min();
        let is_due = |peer: &&Peer| match self.polls.get(&peer.node) {
            None => true,
            Some(Poll { at, status: None }) => at.elapsed() >= RETRY,
            Some(Poll {
                at,
                status: Some(status),
            }) => {
                let is_watched = is_leader && roster.voters.contains(&status.id);
                !roster.members.contains_key(&status.id)
                    || is_watched && peer.is_draining
                    || (is_watched || Some(*at) == oldest) && at.elapsed() >= RETRY
            }
        };
        let host = &*self.consensus.0.host;
        let polls = up().filter(is_due).map(|peer| async move {
            let status = call(host, &peer.node, &Request::Status, POLL_TIME)
                .await
                .ok();
            (
                peer.node.clone(),
                Poll {
                    at: Instant::now(),
                    status,
                },
            )
        });
        let polls = join_all(polls).await;
        self.polls.extend(polls);
    }

    /// Joins the group of `node` with a copy of its state, if it still outranks this one.
    async fn join(&self, node: &str) -> Result<(), String> {
        let shared = &self.consensus.0;
        shared.settled.send_replace(Vec::new());
        let call_state =
            || call::<(Status, Arc<State>)>(&*shared.host, node, &Request::State, TRANSFER_TIME);
        let (own, mut fetched) = (self.consensus.status(), call_state().await);
        // The other group may rank higher only because of its partition map. If this group's
        // configuration ranks higher, the other must adopt it before this node joins.
        if let Some(applied) = self.consensus.applied()
            && fetched
                .as_ref()
                .is_ok_and(|(it, _)| it.outranks(&own) && own.compare_configurations(it).is_gt())
        {
            let offer = Request::Adopt(Box::new((own, applied.state)));
            _ = call::<()>(&*shared.host, node, &offer, TRANSFER_TIME).await;
            fetched = call_state().await;
        }
        let _replacing = shared.replacing.lock().await;
        if let Ok((status, state)) = fetched
            && let Some(group) = status.group
            && status.outranks(&self.consensus.status())
            && status
                .compare_configurations(&self.consensus.status())
                .is_ge()
        {
            let version = state.version;
            let joined = self
                .consensus
                .replace(shared.host.random(), group, state)
                .await;
            joined.map_err(|error| error.to_string())?;
            info!(
                code = "config_group_joined",
                node, version, "This node adopts the cluster's configuration"
            );
        }
        Ok(())
    }
}
