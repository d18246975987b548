//! Starts and joins the shards of a process.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use shard_engine::{Engine, Settings, ShardInfo};
use shard_topics::RouteVersions;
use shard_uring::{DriverSettings, IoBackend, OpenFiles, ProbeError, Waker, raise_open_files};
use store_model::StoreState;
use store_rocks::{Store, Wake};
use tracing::warn;
use wire_message::{Seed, ShardId};

use crate::clock::Clock;
use crate::cluster::{ClusterPorts, ClusterPortsBuilder, ClusterSettings, enable_replication};
use crate::entropy;
use crate::handshakes::HandshakeWorker;
use crate::limits::LOCKED_BYTES_PER_SHARD;
use crate::listener_commands::{self, CommandSender};
use crate::listeners::Listeners;
use crate::listening::{Opened, SocketSettings, distribute, open_listeners};
use crate::mailbox::{self, Mailbox, Notifier};
use crate::rings::mesh;
use crate::shard_thread::{Ready, ShardContext, ShardInit, spawn};
use crate::sleep_flag::SleepFlag;
use crate::start_error::StartError;
use crate::stop::{EndError, Shutdown, StopSignal};
use crate::store::{
    self, Offers, OpenStore, ShardWake, SharedStore, StoreHandle, StorePort, StoreSettings,
};
use crate::transport::TransportSettings;

/// The error for a store whose hash seed differs from the cluster's.
const FOREIGN_STORE: &str = "the store belongs to another cluster; a node must start with an empty data directory, or with the one that \
 it had in this cluster. To migrate sessions, use `skein data export` and `skein data import` into an empty directory";

/// The settings for starting the shards.
#[derive(Clone, Debug)]
pub struct ShardsSettings {
    /// The core that each shard runs on, one shard for each; at most 256. See [`available_cores`](crate::available_cores).
    pub cores: Vec<usize>,
    /// Cores without a shard. Shard `i` may move to `free_cores[i]` under light load.
    pub free_cores: Vec<usize>,
    /// Whether the threads are pinned to those cores. Otherwise the kernel places them.
    pub is_pinned: bool,
    /// The I/O backend, overriding that of `driver`. `None` selects `io_uring`, and falls back to epoll with a warning.
    pub io: Option<IoBackend>,
    /// The engines' settings.
    pub engine: Arc<Settings>,
    /// The socket settings of each listener, in the same order as in `engine`.
    pub listeners: Vec<SocketSettings>,
    /// The transport settings of each listener, in the same order.
    pub transports: Vec<TransportSettings>,
    /// The I/O driver's settings.
    pub driver: DriverSettings,
    /// The grace period for closing connections after [`StopSignal::stop`].
    pub grace: Duration,
    /// The store's settings. `None` disables persistence.
    pub store: Option<StoreSettings>,
    /// The cluster settings. `None` runs a standalone node.
    pub cluster: Option<ClusterSettings>,
}

/// Running shards.
#[derive(Debug)]
pub struct Shards {
    threads: Vec<JoinHandle<()>>,
    mailboxes: Vec<Mailbox>,
    notifier: Notifier,
    stop: StopSignal,
    listeners: Option<Listeners>,
    addresses: Vec<SocketAddr>,
    open_files: OpenFiles,
    io: IoBackend,
    /// Empty if persistence is disabled.
    store: SharedStore,
    offers: Arc<Offers>,
    cluster: Option<ClusterPorts>,
}

impl Shards {
    /// Loads the store, spawns one thread per core, and returns when all are listening. Setting `cancelled` interrupts
    /// the loading, except while the database opens its files and replays its log.
    ///
    /// # Errors
    ///
    /// Returns a [`StartError`] and leaves nothing running.
    ///
    /// # Panics
    ///
    /// If `settings` has different numbers of transports and listeners.
    pub fn start(settings: &ShardsSettings, cancelled: &AtomicBool) -> Result<Self, StartError> {
        let count = settings.cores.len();
        if count == 0 || count > wire_message::SHARDS_MAX {
            return Err(StartError::ShardCount(count));
        }
        let open_files = raise_open_files()?.with_reserve();
        let driver = driver_settings(settings, open_files)?;
        // Detect port conflicts before the slow load of the store, but listen only after it.
        for listener in &settings.listeners {
            listener.check()?;
        }
        let clock = Clock::new();
        let (engines, store) = engines(settings, clock, cancelled)?;
        assert_eq!(
            settings.transports.len(),
            settings.listeners.len(),
            "each listener has its transports"
        );
        let transports: Arc<[_]> = settings.transports.iter().cloned().map(Arc::new).collect();
        let cluster = settings.cluster;
        let mut opened = open_listeners(&settings.listeners, &transports, count, clock, cluster)?;
        let shutdown = Arc::<Shutdown>::default();
        let (ready, results) = mpsc::channel();
        let (mut threads, mut senders) = (Vec::new(), Vec::new());
        for (((id, core), engine), bound) in ids(count)
            .zip(&settings.cores)
            .zip(engines)
            .zip(distribute(&mut opened, count))
        {
            let (sender, receiver) = mpsc::channel();
            let init = ShardInit {
                id,
                core: settings.is_pinned.then_some(*core),
                free_core: settings.free_cores.get(id.index()).copied(),
                engine,
                bound,
                transports: Arc::clone(&transports),
                driver,
                grace: settings.grace,
                clock,
                shutdown: Arc::clone(&shutdown),
            };
            threads.push(spawn(init, ready.clone(), receiver)?);
            senders.push(sender);
        }
        drop(ready);
        let wakers = collect_wakers(&results, count)?;
        let notifier = new_notifier()?;
        let (ends, store) = connect_shards(senders, &wakers, &notifier, store, clock, cluster)?;
        let (mailboxes, queues, cluster, offers) = ends;
        let internet = |opened: &Opened| opened.address.internet();
        let addresses = opened.iter().filter_map(internet).collect();
        let limits = settings.engine.listeners.iter().cloned();
        let started = limits.zip(settings.listeners.iter().cloned()).zip(opened);
        let started = started.map(|((limits, socket), opened)| (limits, socket, opened));
        Ok(Self {
            threads,
            mailboxes,
            notifier,
            stop: StopSignal { shutdown, wakers },
            listeners: Some(Listeners::new(queues, started, clock, settings.cluster)),
            addresses,
            open_files,
            io: driver.backend,
            store: Arc::new(RwLock::new(store)),
            offers: Arc::new(offers),
            cluster,
        })
    }

    /// The bound addresses of the listeners at startup, excluding Unix sockets.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// How many files, and so connections, the process may have open.
    #[must_use]
    pub const fn open_files(&self) -> OpenFiles {
        self.open_files
    }

    /// The I/O backend in use.
    #[must_use]
    pub const fn io(&self) -> IoBackend {
        self.io
    }

    /// A handle that stops the shards from any thread.
    #[must_use]
    pub fn stop_signal(&self) -> StopSignal {
        self.stop.clone()
    }

    /// Takes the handle for changing listeners, which also owns the Unix socket files. Later calls return `None`.
    pub const fn take_listeners(&mut self) -> Option<Listeners> {
        self.listeners.take()
    }

    /// Takes the control plane's mailboxes, in shard order. Later calls return an empty list.
    pub fn take_mailboxes(&mut self) -> Vec<Mailbox> {
        core::mem::take(&mut self.mailboxes)
    }

    /// Takes the cluster ports. Returns `None` on a standalone node and on later calls.
    pub const fn take_cluster(&mut self) -> Option<ClusterPorts> {
        self.cluster.take()
    }

    /// The notifier that signals output in any mailbox.
    #[must_use]
    pub fn notifier(&self) -> Notifier {
        self.notifier.clone()
    }

    /// A handle to the store, if persistence is enabled.
    #[must_use]
    pub fn store_handle(&self) -> Option<StoreHandle> {
        let has_store = self.store.read().is_ok_and(|store| store.is_some());
        has_store.then(|| StoreHandle(Arc::clone(&self.store), Arc::clone(&self.offers)))
    }

    /// Waits for all shards to exit, then flushes and closes the store.
    ///
    /// # Errors
    ///
    /// See [`EndError`].
    pub fn join(mut self) -> Result<(), EndError> {
        let results = core::mem::take(&mut self.threads)
            .into_iter()
            .map(JoinHandle::join);
        let panicked = results.filter(Result::is_err).count();
        let store = self.store.write();
        let store = store.unwrap_or_else(PoisonError::into_inner).take();
        let state = store.map_or(StoreState::Healthy, Store::close);
        match (NonZeroUsize::new(panicked), state) {
            (Some(panicked), _) => Err(EndError::Panicked(panicked)),
            (None, StoreState::Healthy) => Ok(()),
            (None, state) => Err(EndError::NotStored(state)),
        }
    }
}

/// The drivers' settings, with a backend that works here.
fn driver_settings(
    settings: &ShardsSettings,
    open_files: OpenFiles,
) -> Result<DriverSettings, ProbeError> {
    let locked_bytes = LOCKED_BYTES_PER_SHARD * settings.cores.len() as u64;
    let (backend, fallback) = IoBackend::select(settings.io, locked_bytes)?;
    if let Some(reason) = fallback {
        warn!(code = "io_uring_unavailable", %reason, "Using epoll because io_uring is unavailable; set `node.io = epoll` to accept that");
    }
    Ok(DriverSettings {
        backend,
        first_reserved_descriptor: u32::try_from(open_files.connections).unwrap_or(u32::MAX),
        ..settings.driver
    })
}

fn new_notifier() -> Result<Notifier, ProbeError> {
    Notifier::new().map_err(|errno| ProbeError::Refused(errno.into()))
}

fn ids(count: usize) -> impl Iterator<Item = ShardId> {
    (0..=u8::MAX).map(ShardId).take(count)
}

/// Creates the engines in shard order and restores their state from the store.
fn engines(
    settings: &ShardsSettings,
    clock: Clock,
    cancelled: &AtomicBool,
) -> Result<(Vec<Engine>, Option<OpenStore>), StartError> {
    let entropy = || entropy::seed().map_err(|error| StartError::Thread(error.to_string()));
    let shared = settings.cluster.map(|cluster| cluster.seed);
    let fresh = shared.map_or_else(|| entropy().map(Seed), Ok)?;
    let store = settings.store.as_ref();
    let mut store = store
        .map(|settings| store::open(settings, fresh, shared))
        .transpose()?;
    let seed = store.as_ref().map_or(fresh, OpenStore::seed);
    if shared.is_some_and(|shared| shared != seed) {
        return Err(StartError::Store(FOREIGN_STORE.to_owned()));
    }
    if let Some((store, settings)) = store.as_mut().zip(settings.store.as_ref()) {
        store::convert_for_mode(
            store,
            settings,
            shared.is_some(),
            clock.wall().at(clock.now()),
        )?;
    }
    let count = settings.cores.len();
    let versions = Arc::new(match shared {
        Some(_) => RouteVersions::in_cluster(count),
        None => RouteVersions::new(count),
    });
    let mut engines = Vec::new();
    for shard in ids(count) {
        let info = ShardInfo {
            shard,
            shards: count,
            seed,
            versions: Arc::clone(&versions),
            clock: clock.wall(),
            rng_seed: entropy()?,
            store: store.as_ref().map(OpenStore::first),
        };
        engines.push(Engine::new(Arc::clone(&settings.engine), info, clock.now()));
    }
    enable_replication(settings.cluster.as_ref(), &mut engines)?;
    if let Some(store) = &store {
        let source = store::Source {
            database: &store.database,
            clock: clock.wall(),
            seed,
            cancelled,
        };
        let counts = store::restore(source, &mut engines, clock.now())?;
        // The clock was created just before the store was opened.
        counts.log(clock.elapsed());
    }
    Ok((engines, store))
}

/// The control plane's ends of the queues to the shards.
type ControlEnds = (
    Vec<Mailbox>,
    Vec<CommandSender>,
    Option<ClusterPorts>,
    Offers,
);

/// Starts the store, creates all queues, and sends each shard its context, which starts its event loop.
fn connect_shards(
    senders: Vec<mpsc::Sender<ShardContext>>,
    wakers: &Arc<[Waker]>,
    notifier: &Notifier,
    store: Option<OpenStore>,
    clock: Clock,
    cluster: Option<ClusterSettings>,
) -> Result<(ControlEnds, Option<Store>), StartError> {
    let count = wakers.len();
    let flags: Arc<[_]> = ids(count).map(|_| Arc::new(SleepFlag::new())).collect();
    let shards = flags.iter().zip(wakers.iter()).map(|(sleeping, waker)| {
        let (sleeping, waker) = (Arc::clone(sleeping), waker.clone());
        Arc::new(ShardWake { sleeping, waker }) as Arc<dyn Wake>
    });
    let shards: Vec<_> = shards.collect();
    let (offers, offer_senders) = Offers::new(&shards, new_notifier()?);
    let (store, ports) = match store {
        Some(store) => {
            let (store, ports) = store.start(clock.wall(), shards)?;
            let ports = ports.into_iter().zip(offer_senders);
            let ports = ports.map(|(port, offers)| Some(StorePort::new(port, offers)));
            (Some(store), ports.collect())
        }
        None => (None, (0..count).map(|_| None).collect::<Vec<_>>()),
    };
    let ids: Vec<_> = ids(count).collect();
    let (mut mailboxes, mut queues) = (Vec::new(), Vec::new());
    let mut nodes = cluster.map(ClusterPortsBuilder::new).transpose()?;
    let shards = senders.into_iter().zip(mesh(&ids)).zip(ports).enumerate();
    for (index, ((sender, rings), port)) in shards {
        let (flag, waker) = (Arc::clone(&flags[index]), wakers[index].clone());
        let (queue, commands) = listener_commands::pair(Arc::clone(&flag), waker.clone());
        queues.push(queue);
        let cluster = nodes
            .as_mut()
            .map(|nodes| nodes.shard(ids[index], count, &flag, &waker));
        let wake = ShardWake {
            sleeping: Arc::clone(&flag),
            waker: waker.clone(),
        };
        let handshakes = HandshakeWorker::start(format!("handshakes-{index}"), wake);
        let handshakes = handshakes.map_err(|error| StartError::Thread(error.to_string()))?;
        let (control, mailbox) = mailbox::pair(notifier, flag, waker);
        mailboxes.push(control);
        let result = sender.send(ShardContext {
            rings,
            wakers: Arc::clone(wakers),
            flags: Arc::clone(&flags),
            mailbox,
            commands,
            port,
            handshakes,
            cluster,
        });
        result.map_err(|_| StartError::Thread("it ended early".into()))?;
    }
    let nodes = nodes.map(ClusterPortsBuilder::into_ports);
    Ok(((mailboxes, queues, nodes, offers), store))
}

/// Waits for all threads to be ready. Returns their wakers in shard order, or the first error.
fn collect_wakers(
    results: &mpsc::Receiver<Ready>,
    count: usize,
) -> Result<Arc<[Waker]>, StartError> {
    let mut wakers = Vec::new();
    while wakers.len() < count {
        let (id, ready) = results
            .recv()
            .map_err(|_| StartError::Thread("it ended early".into()))?;
        wakers.push((id, ready?));
    }
    wakers.sort_by_key(|(id, _)| *id);
    Ok(wakers.into_iter().map(|(_, waker)| waker).collect())
}
