//! A node's handle on the replicated configuration.

mod controller;
mod exclusions;
mod maintenance;
mod recovery;
mod reports;
mod running;

use core::fmt;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use futures_util::future::{BoxFuture, join};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::warn;

pub(crate) use self::running::Running;
use crate::discovery::Discovery;
use crate::group::{Group, Status};
use crate::network::{MemberRequest, Request, call, json};
use crate::store::{Folder, LogStore, Record, StateMachine};
use crate::{CommittedMap, Host, MapSettings, Proposal, State};

/// How long a request waits for a leader with a majority. It covers an election.
const LEADER_TIME: Duration = Duration::from_secs(6);

/// How long one attempt to ask the leader may take.
const ATTEMPT_TIME: Duration = Duration::from_secs(2);

/// How long a change waits for groups that are merging, so that it is not made in one that is about to be dissolved.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// What a node is started with.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The folder for its files.
    pub folder: PathBuf,
    /// Its node ID.
    pub node: String,
    /// Whether it may vote.
    pub is_core: bool,
    /// `None` unless sessions are replicated.
    pub map: Option<MapSettings>,
}

/// A state that is committed.
#[derive(Clone, Debug)]
pub struct Applied {
    /// Identifies the configuration whose version this is. It changes when the node joins an unrelated group.
    pub lineage: u64,
    /// The state.
    pub state: Arc<State>,
}

/// The group as this node sees it. Nodes are given by their IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overview {
    /// The last known leader.
    pub leader: Option<String>,
    /// The nodes that vote.
    pub voters: Vec<String>,
    /// The nodes that only follow.
    pub learners: Vec<String>,
}

/// No leader with a majority could be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no majority of the core nodes can be reached")]
pub struct Unavailable;

/// Why a proposal is not known to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another change came first.
    #[error("another change came first")]
    Outdated,
    /// It may still be committed later.
    #[error(transparent)]
    Unconfirmed(#[from] Unavailable),
}

/// A cloneable handle to this node's Raft member.
#[derive(Clone)]
pub struct Consensus(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) host: Arc<dyn Host>,
    folder: Folder,
    /// `None` for a replicant that has not met a core node yet.
    running: watch::Sender<Option<Arc<Running>>>,
    /// Held while the member is replaced.
    pub(crate) replacing: Mutex<()>,
    /// The nodes that discovery has polled; empty while groups merge or the membership changes.
    pub(crate) settled: watch::Sender<Vec<String>>,
    /// Starts the next round of discovery.
    pub(crate) wake_discovery: Notify,
    /// Whether the node is leaving. It hides its status then, so that the leader does not add it again.
    pub(crate) is_retired: AtomicBool,
    /// Runs discovery and the controller.
    task: OnceLock<AbortHandle>,
    reports: reports::Inbox,
    sent: reports::Outbox,
    exclusions: exclusions::Exclusions,
    stop_notice: recovery::StopNotice,
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status().fmt(f)
    }
}

impl Consensus {
    /// Resumes the stored member. A core node without one bootstraps a group with the state `initial`. Nothing waits for other
    /// nodes.
    ///
    /// # Errors
    ///
    /// If the folder can't be used. Damaged files are replaced.
    pub fn start(
        settings: Settings,
        host: Arc<dyn Host>,
        initial: State,
    ) -> BoxFuture<'static, io::Result<Self>> {
        // A future is compiled where it is boxed. This keeps Raft out of the build of every caller.
        Box::pin(Self::open(settings, host, initial))
    }

    async fn open(settings: Settings, host: Arc<dyn Host>, mut initial: State) -> io::Result<Self> {
        let consensus = Self(Arc::new(Shared {
            folder: Folder::new(settings.folder.clone()),
            settings,
            host,
            running: watch::Sender::default(),
            replacing: Mutex::default(),
            settled: watch::Sender::default(),
            wake_discovery: Notify::new(),
            is_retired: AtomicBool::new(false),
            task: OnceLock::new(),
            reports: reports::Inbox::default(),
            sent: reports::Outbox::default(),
            exclusions: exclusions::Exclusions::default(),
            stop_notice: recovery::StopNotice::default(),
        }));
        let Shared {
            folder,
            host,
            settings,
            ..
        } = &*consensus.0;
        let id = host.random();
        match folder.open().await {
            Ok(Some(stores)) => consensus.run(stores).await?,
            Ok(None) => {}
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                warn!(code = "config_log_damaged", %error, "The configuration log is damaged; this node joins as a new member");
                if let Some(record) = folder.salvage().await {
                    consensus.replace(id, record.group, record.state).await?;
                }
            }
            Err(error) => return Err(error),
        }
        if consensus.running().is_none() && settings.is_core {
            let founded_ms = host.now_ms();
            let is_configured = !initial.values.is_empty() || initial.origin.is_some();
            initial.since_ms = is_configured.then_some(founded_ms);
            let group = Group {
                lineage: host.random(),
                founded_ms,
                generation: 0,
                founder: id,
            };
            consensus.replace(id, group, Arc::new(initial)).await?;
        }
        let discovery = Discovery::run(consensus.clone());
        let map_tasks = join(
            controller::run(consensus.clone()),
            recovery::run(consensus.clone()),
        );
        let task = tokio::spawn(join(discovery, map_tasks));
        _ = consensus.0.task.set(task.abort_handle());
        Ok(consensus)
    }

    /// Stops all tasks.
    pub async fn stop(&self) {
        let _replacing = self.0.replacing.lock().await;
        self.0.task.get().map(AbortHandle::abort);
        if let Some(running) = self.running() {
            running.stop().await;
        }
    }

    /// Answers a request that another node passed to [`Host::call`].
    pub fn handle<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Vec<u8>> {
        Box::pin(self.respond(request))
    }

    async fn respond(&self, request: &[u8]) -> Vec<u8> {
        let response = match (serde_json::from_slice(request), self.running()) {
            (Err(error), _) => Err(error.to_string()),
            (Ok(Request::Status), _) if !self.0.is_retired.load(Ordering::Relaxed) => {
                json::<_, String>(Ok(self.status()))
            }
            (Ok(Request::State), Some(running)) => {
                json::<_, String>(Ok((self.status(), running.state())))
            }
            (Ok(Request::Member(id, request)), Some(running)) if id == running.id => {
                request.serve(&running).await
            }
            (Ok(Request::Adopt(offer)), _) => json(
                self.ask_leader::<()>(|| MemberRequest::Adopt(offer.clone()))
                    .await,
            ),
            (Ok(Request::Report(report)), _) => json::<_, String>(Ok(self.receive_report(*report))),
            (Ok(Request::Stopping(id)), _) => {
                self.0.stop_notice.record(id);
                json::<_, String>(Ok(()))
            }
            (Ok(_), _) => Err("this node is not that member".to_owned()),
        };
        serde_json::to_vec(&response).unwrap_or_default()
    }

    /// The latest state that this node has; `None` for a replicant that has not met a core node yet.
    #[must_use]
    pub fn applied(&self) -> Option<Applied> {
        self.running().map(|running| running.applied())
    }

    /// Waits for a state for which `is_wanted` holds.
    pub async fn wait_for(&self, is_wanted: impl Fn(&Applied) -> bool) -> Applied {
        let mut members = self.0.running.subscribe();
        loop {
            let running = members.borrow_and_update().clone();
            let found = async {
                match running {
                    Some(running) => running.wait_for(&is_wanted).await,
                    None => core::future::pending().await,
                }
            };
            tokio::select! {
                applied = found => return applied,
                _ = members.changed() => {}
            }
        }
    }

    /// The state with every change that was committed before this call.
    ///
    /// # Errors
    ///
    /// [`Unavailable`].
    pub async fn latest(&self) -> Result<Applied, Unavailable> {
        let is_settled = |polled: &Vec<String>| {
            let peers = self.0.host.peers().unwrap_or_default();
            peers
                .iter()
                .all(|peer| !peer.is_up || polled.contains(&peer.node))
        };
        let mut settled = self.0.settled.subscribe();
        if !is_settled(&settled.borrow()) {
            self.0.wake_discovery.notify_one();
            _ = timeout(SETTLE_TIME, settled.wait_for(is_settled))
                .await
                .map(drop);
        }
        let version: u64 = self.ask_leader(|| MemberRequest::Version).await?;
        let caught_up = self.wait_for(|applied| applied.state.version >= version);
        timeout(LEADER_TIME, caught_up)
            .await
            .map_err(|_| Unavailable)
    }

    /// The partition map with every change that was committed before this call; `None` without a majority or a map.
    pub async fn current_map(&self) -> Option<CommittedMap> {
        // This waits for groups that are merging, but not for changes of the map.
        self.latest().await.ok()?;
        let (host, running) = (&*self.0.host, self.running()?);
        let (id, node) = running.leader()?;
        if id == running.id {
            running.confirm_leadership().await.ok()?;
            return running.state().partitions.clone();
        }
        let confirm = Request::Member(id, Box::new(MemberRequest::Version));
        let _version: u64 = call(host, &node, &confirm, ATTEMPT_TIME).await.ok()?;
        let reply = call(host, &node, &Request::State, ATTEMPT_TIME).await;
        let (status, state): (Status, Arc<State>) = reply.ok()?;
        let current = state.partitions.clone();
        current.filter(|_| status.group == Some(running.group))
    }

    /// Commits a proposal that was made for a state of `lineage`, and returns its version.
    ///
    /// # Errors
    ///
    /// [`ProposeError`].
    pub async fn propose(&self, lineage: u64, proposal: &Proposal) -> Result<u64, ProposeError> {
        let _replacing = self.0.replacing.lock().await;
        if self
            .applied()
            .is_none_or(|applied| applied.lineage != lineage)
        {
            return Err(ProposeError::Outdated);
        }
        let version: Option<u64> = self
            .ask_leader(|| MemberRequest::Propose(proposal.clone()))
            .await?;
        version.ok_or(ProposeError::Outdated)
    }

    /// The leader and the members.
    #[must_use]
    pub fn overview(&self) -> Overview {
        let Some(running) = self.running() else {
            return Overview::default();
        };
        let mut overview = Overview {
            leader: running.leader().map(|(_, node)| node),
            ..Overview::default()
        };
        let roster = running.roster();
        for (id, member) in roster.members {
            if roster.voters.contains(&id) {
                overview.voters.push(member.node);
            } else {
                overview.learners.push(member.node);
            }
        }
        overview
    }

    pub(crate) fn running(&self) -> Option<Arc<Running>> {
        self.0.running.borrow().clone()
    }

    pub(crate) fn status(&self) -> Status {
        let is_core = self.0.settings.is_core && !self.0.host.is_draining();
        let status = self.running().map(|running| running.status());
        Status {
            is_core,
            rack: self.rack().unwrap_or_default(),
            ..status.unwrap_or_default()
        }
    }

    /// Becomes the new member `id` of `group`.
    pub(crate) async fn replace(&self, id: u64, group: Group, state: Arc<State>) -> io::Result<()> {
        state.validate().map_err(io::Error::other)?;
        if let Some(running) = self.running() {
            running.stop().await;
        }
        self.run(self.0.folder.create(id, Record::new(group, state)).await?)
            .await
    }

    /// Resumes a member that a failed write has stopped.
    pub(crate) async fn restart_if_failed(&self) -> Result<(), String> {
        if self.running().is_none_or(|running| running.is_alive()) {
            return Ok(());
        }
        let _replacing = self.0.replacing.lock().await;
        let Some(failed) = self.running().filter(|running| !running.is_alive()) else {
            return Ok(());
        };
        failed.stop().await;
        let restarted = match self.0.folder.open().await {
            Ok(Some(stores)) => self.run(stores).await,
            Err(error) if error.kind() != ErrorKind::InvalidData => Err(error),
            Ok(None) | Err(_) => {
                self.replace(self.0.host.random(), failed.group, failed.state())
                    .await
            }
        };
        restarted.map_err(|error| error.to_string())
    }

    async fn run(&self, stores: (LogStore, StateMachine)) -> io::Result<()> {
        let Shared { host, settings, .. } = &*self.0;
        let running = Box::pin(Running::start(Arc::clone(host), settings, stores)).await?;
        self.0.running.send_replace(Some(Arc::new(running)));
        Ok(())
    }

    /// Repeats a request until a leader answers it.
    async fn ask_leader<T: DeserializeOwned>(
        &self,
        request: impl Fn() -> MemberRequest,
    ) -> Result<T, Unavailable> {
        let attempt = async || {
            let running = self.running()?;
            let (id, node) = running.leader()?;
            if id == running.id {
                let response = timeout(ATTEMPT_TIME, request().serve(&running)).await;
                return serde_json::from_value(response.ok()?.ok()?).ok();
            }
            let request = Request::Member(id, Box::new(request()));
            call(&*self.0.host, &node, &request, ATTEMPT_TIME)
                .await
                .ok()
        };
        let attempts = async {
            loop {
                if let Some(response) = attempt().await {
                    return response;
                }
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(LEADER_TIME, attempts)
            .await
            .map_err(|_| Unavailable)
    }
}
