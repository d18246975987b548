//! Where other nodes are looked for: in the configuration, in SRV records, in a file, and where operators have said.

mod file;
mod services;

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::net::lookup_host;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant as Moment;
use tracing::warn;

use self::file::SeedsFile;
pub use self::file::read_seeds;
use super::nodes::Nodes;

/// How often names are looked up again.
const LOOK_UP: Duration = Duration::from_secs(30);

/// How often the file is looked at.
const LOOK: Duration = Duration::from_secs(2);

/// Addresses that operators have named and that are remembered. Full: the first one is forgotten.
const NAMED_MAX: usize = 64;

/// Where other nodes are to be looked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discovery {
    /// Names or addresses, with ports.
    pub seeds: Vec<String>,
    /// Names of SRV records.
    pub services: Vec<String>,
    /// A file of names or addresses with ports, each on a line of its own.
    pub file: Option<PathBuf>,
}

/// The same with what operators have said since the start.
#[derive(Clone, Debug, Default)]
pub(super) struct SeedSources {
    pub(super) discovery: Discovery,
    named: Vec<SocketAddr>,
}

impl SeedSources {
    pub(super) const fn new(discovery: Discovery) -> Self {
        let named = Vec::new();
        Self { discovery, named }
    }

    /// Remembers where an operator has found another node.
    pub(super) fn name(&mut self, address: SocketAddr) {
        self.named.retain(|known| *known != address);
        if self.named.len() == NAMED_MAX {
            self.named.remove(0);
        }
        self.named.push(address);
    }
}

/// Looks up where other nodes may be, again and again.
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

    /// Tells what it finds for as long as somebody listens.
    pub(super) async fn run(mut self, found: mpsc::Sender<Vec<SocketAddr>>) {
        loop {
            let addresses = self.look_up().await;
            if found.send(addresses).await.is_err() || !self.rest().await {
                return;
            }
        }
    }

    async fn look_up(&mut self) -> Vec<SocketAddr> {
        let SeedSources { discovery, named } = self.sources.borrow_and_update().clone();
        let path = discovery.file;
        if self.file.as_ref().map(SeedsFile::path) != path.as_deref() {
            self.file = path.map(SeedsFile::new);
        }
        let mut seeds = discovery.seeds;
        if let Some(file) = &mut self.file {
            file.look().await;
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
        // Those that an earlier run of this process knew; of others gossip knows.
        let known_peers = self.nodes.known_peers().borrow().clone();
        let away = known_peers.into_iter().filter(|peer| !peer.is_up);
        let mut addresses = named;
        addresses.extend(away.map(|peer| peer.address));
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

    /// Waits until somebody may be elsewhere; false if nobody wants to know any more.
    async fn rest(&mut self) -> bool {
        let due = Moment::now() + LOOK_UP;
        loop {
            let look = due.min(Moment::now() + LOOK);
            tokio::select! {
                changed = self.sources.changed() => return changed.is_ok(),
                () = tokio::time::sleep_until(look) => {}
            }
            let has_changed = match &mut self.file {
                Some(file) => file.look().await,
                None => false,
            };
            if has_changed || Moment::now() >= due {
                return true;
            }
        }
    }
}
