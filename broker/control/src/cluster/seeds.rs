//! Seed discovery from the configuration, SRV records, a file, and manual joins.

mod file;
pub(super) mod services;

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use broker_consensus::next_tick;
use tokio::net::lookup_host;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::Instant as TokioInstant;
use tracing::warn;

use self::file::SeedsFile;
pub use self::file::read_seeds;
use super::nodes::Nodes;

/// How often names are resolved again.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(30);

/// How often the seed file is read.
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of addresses remembered from manual joins. Full: the oldest is dropped.
const MANUAL_MAX: usize = 64;

/// The configured sources of seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discovery {
    /// Names or addresses, with ports.
    pub seeds: Vec<String>,
    /// Names of SRV records.
    pub services: Vec<String>,
    /// A file of names or addresses with ports, each on a line of its own.
    pub file: Option<PathBuf>,
}

impl Discovery {
    /// The names and addresses that all sources give now.
    ///
    /// # Errors
    ///
    /// If a source fails or is empty: it then says nothing about the other nodes.
    pub(super) async fn names(self) -> Result<Vec<String>, String> {
        let mut names = self.seeds;
        if let Some(path) = self.file {
            let listed = spawn_blocking(move || read_seeds(&path)).await;
            let listed = listed.map_err(|error| error.to_string()).flatten();
            let listed = listed.map_err(|why| format!("`cluster.seeds_file`: {why}"))?;
            if listed.is_empty() {
                return Err("`cluster.seeds_file` names no node".to_owned());
            }
            names.extend(listed);
        }
        for service in &self.services {
            let found = services::look_up(service).await;
            names.extend(found.map_err(|error| format!("{service}: {error}"))?);
        }
        Ok(names)
    }
}

/// The configured sources, and the addresses joined manually since startup.
#[derive(Clone, Debug, Default)]
pub(super) struct SeedSources {
    pub(super) discovery: Discovery,
    manual: Vec<SocketAddr>,
}

impl SeedSources {
    pub(super) const fn new(discovery: Discovery) -> Self {
        let manual = Vec::new();
        Self { discovery, manual }
    }

    /// Remembers the address of a manual join.
    pub(super) fn add_manual(&mut self, address: SocketAddr) {
        self.remove_manual(address);
        if self.manual.len() == MANUAL_MAX {
            self.manual.remove(0);
        }
        self.manual.push(address);
    }

    pub(super) fn remove_manual(&mut self, address: SocketAddr) {
        self.manual.retain(|known| *known != address);
    }
}

/// The task that periodically resolves the seeds to addresses.
pub(super) struct SeedResolver {
    sources: watch::Receiver<SeedSources>,
    nodes: Arc<Nodes>,
    file: Option<SeedsFile>,
    /// Names whose last lookup failed. A failure is logged once, until the name resolves again.
    unresolved: BTreeSet<String>,
}

impl SeedResolver {
    pub(super) const fn new(sources: watch::Receiver<SeedSources>, nodes: Arc<Nodes>) -> Self {
        let file = None;
        Self {
            sources,
            nodes,
            file,
            unresolved: BTreeSet::new(),
        }
    }

    /// Sends the addresses of each round to `found`, until that channel closes.
    pub(super) async fn run(mut self, found: mpsc::Sender<Vec<SocketAddr>>) {
        loop {
            let addresses = self.look_up().await;
            if found.send(addresses).await.is_err() || !self.until_due().await {
                return;
            }
        }
    }

    async fn look_up(&mut self) -> Vec<SocketAddr> {
        let SeedSources { discovery, manual } = self.sources.borrow_and_update().clone();
        let path = discovery.file;
        if self.file.as_ref().map(SeedsFile::path) != path.as_deref() {
            self.file = path.map(SeedsFile::new);
        }
        let mut seeds = discovery.seeds;
        if let Some(file) = &mut self.file {
            file.poll().await;
            seeds.extend_from_slice(file.seeds());
        }
        let logged = core::mem::take(&mut self.unresolved);
        let mut is_new =
            |name: &String| self.unresolved.insert(name.clone()) && !logged.contains(name);
        for service in &discovery.services {
            match services::look_up(service).await {
                Ok(more) => seeds.extend(more),
                Err(error) if is_new(service) => {
                    warn!(code = "service_unknown", service, %error, "A name has no SRV records");
                }
                Err(_) => {}
            }
        }
        // Include the peers that are down: gossip does not know those of the previous incarnation.
        let known_peers = self.nodes.known_peers().borrow().clone();
        let down = known_peers.into_iter().filter(|peer| !peer.is_up);
        let mut addresses = manual;
        addresses.extend(down.map(|peer| peer.address));
        for seed in &seeds {
            match lookup_host(seed).await {
                Ok(more) => addresses.extend(more),
                Err(error) if is_new(seed) => {
                    warn!(code = "seed_unknown", seed, %error, "A seed's name resolves to no address");
                }
                Err(_) => {}
            }
        }
        addresses
    }

    /// Waits until the next round is due or a source changes. Returns false if the sources' sender is dropped.
    async fn until_due(&mut self) -> bool {
        let due = TokioInstant::now() + RESOLVE_INTERVAL;
        loop {
            let next_poll = due.min(next_tick(FILE_POLL_INTERVAL));
            tokio::select! {
                changed = self.sources.changed() => return changed.is_ok(),
                () = tokio::time::sleep_until(next_poll) => {}
            }
            let has_changed = match &mut self.file {
                Some(file) => file.poll().await,
                None => false,
            };
            if has_changed || TokioInstant::now() >= due {
                return true;
            }
        }
    }
}
