//! All shards of a process: starting them together, and waiting for their end.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use shard_engine::{Engine, Settings, ShardInfo};
use shard_topics::Epochs;
use shard_uring::{DriverSettings, IoBackend, OpenFiles, ProbeError, Waker, raise_open_files};
use store_model::StoreState;
use store_rocks::{Store, Wake};
use tracing::warn;
use wire_message::{Seed, ShardId};

use crate::clock::Clock;
use crate::cluster::{ClusterMesh, ClusterPorts, ClusterSettings};
use crate::entropy;
use crate::handshakes::Handshakes;
use crate::limits::LOCKED_BYTES_PER_SHARD;
use crate::links::mesh;
use crate::listeners::Listeners;
use crate::listening::{Opened, SocketSettings, open_listeners, share};
use crate::mailbox::{self, Bell, Mailbox};
use crate::orders::{self, OrderOutlet};
use crate::shard_thread::{Hello, Seedling, Surroundings, spawn};
use crate::sleep_flag::SleepFlag;
use crate::start_error::StartError;
use crate::stop::{EndError, Ending, StopSignal};
use crate::store::{self, OpenStore, PortEnd, ShardWake, SharedStore, StoreSettings, StoreWatch};
use crate::transport::TransportSettings;

/// Why a store can't be used that hashes client ids and topics unlike the other nodes.
const FOREIGN_STORE: &str = "the store belongs to another cluster; a node must start with an empty data directory, or with the one that \
 it had in this cluster. To migrate sessions, use `skein data export` and `skein data import` into an empty directory";

/// What a process's shards are started with.
#[derive(Clone, Debug)]
pub struct ShardsSettings {
    /// The core that each shard runs on, one shard for each; at most 256. See [`available_cores`](crate::available_cores).
    pub cores: Vec<usize>,
    /// Cores without a shard. The first shards, one for each, may run there while they have little to do.
    pub free_cores: Vec<usize>,
    /// Whether the threads are pinned to those cores. Otherwise the kernel places them.
    pub is_pinned: bool,
    /// The I/O backend, which overrides that of `driver`; none: `io_uring`, or epoll with a warning.
    pub io: Option<IoBackend>,
    /// The engines' settings.
    pub engine: Arc<Settings>,
    /// Where the engines' listeners listen, in the same order.
    pub listeners: Vec<SocketSettings>,
    /// What the clients of each of them speak below MQTT.
    pub transports: Vec<TransportSettings>,
    /// The rings' settings.
    pub driver: DriverSettings,
    /// Time that clients get to take their leave after [`StopSignal::stop`].
    pub grace: Duration,
    /// Where what must outlast the process is kept; none: nothing does.
    pub store: Option<StoreSettings>,
    /// Which node of a cluster the process is; none: it is alone.
    pub cluster: Option<ClusterSettings>,
}

/// Running shards.
#[derive(Debug)]
pub struct Shards {
    threads: Vec<JoinHandle<()>>,
    mailboxes: Vec<Mailbox>,
    bell: Bell,
    stop: StopSignal,
    listeners: Option<Listeners>,
    addresses: Vec<SocketAddr>,
    open_files: OpenFiles,
    io: IoBackend,
    /// None of the engines stores anything if it is empty.
    store: SharedStore,
    cluster: Option<ClusterPorts>,
}

impl Shards {
    /// Reads the store, starts one thread per core, and returns when all of them listen. With a large
    /// store that takes a while; setting `called_off` ends it early, but not while the database opens
    /// its files and reads its log.
    ///
    /// # Errors
    ///
    /// A [`StartError`] that says in one sentence what is wrong; nothing is left running.
    ///
    /// # Panics
    ///
    /// If `settings` has not as many transports as listeners.
    pub fn start(settings: &ShardsSettings, called_off: &AtomicBool) -> Result<Self, StartError> {
        let count = settings.cores.len();
        if count == 0 || count > wire_message::SHARDS_MAX {
            return Err(StartError::ShardCount(count));
        }
        let open_files = raise_open_files()?.with_reserve();
        let driver = driver_settings(settings, open_files)?;
        // A port that is taken is found before a large store is read; but nobody comes in before.
        for listener in &settings.listeners {
            listener.check()?;
        }
        let clock = Clock::new();
        let (engines, store) = engines(settings, clock, called_off)?;
        assert_eq!(
            settings.transports.len(),
            settings.listeners.len(),
            "each listener has its transports"
        );
        let transports: Arc<[_]> = settings.transports.iter().cloned().map(Arc::new).collect();
        let mut opened = open_listeners(&settings.listeners, &transports, count, clock)?;
        let ending = Arc::<Ending>::default();
        let (hello, hellos) = mpsc::channel();
        let (mut threads, mut tells) = (Vec::new(), Vec::new());
        for (((id, core), engine), share) in ids(count)
            .zip(&settings.cores)
            .zip(engines)
            .zip(share(&mut opened, count))
        {
            let (tell, told) = mpsc::channel();
            let seedling = Seedling {
                id,
                core: settings.is_pinned.then_some(*core),
                free_core: settings.free_cores.get(id.index()).copied(),
                engine,
                share,
                transports: Arc::clone(&transports),
                driver,
                grace: settings.grace,
                clock,
                ending: Arc::clone(&ending),
            };
            threads.push(spawn(seedling, hello.clone(), told)?);
            tells.push(tell);
        }
        drop(hello);
        let wakers = gather(&hellos, count)?;
        let bell = Bell::new().map_err(|errno| ProbeError::Refused(errno.into()))?;
        let cluster = settings.cluster;
        let (outlets, store) = introduce(tells, &wakers, &bell, store, clock, cluster)?;
        let (mailboxes, outlets, cluster) = outlets;
        let internet = |opened: &Opened| opened.address.internet();
        let addresses = opened.iter().filter_map(internet).collect();
        let limits = settings.engine.listeners.iter().cloned();
        let started = limits.zip(settings.listeners.iter().cloned()).zip(opened);
        let started = started.map(|((limits, socket), opened)| (limits, socket, opened));
        Ok(Self {
            threads,
            mailboxes,
            bell,
            stop: StopSignal { ending, wakers },
            listeners: Some(Listeners::new(outlets, started, clock)),
            addresses,
            open_files,
            io: driver.backend,
            store: Arc::new(RwLock::new(store)),
            cluster,
        })
    }

    /// The address of each listener at the start that is not on a Unix socket, with the port that the kernel chose
    /// where it was asked to.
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

    /// What ends the shards; may go to any thread.
    #[must_use]
    pub fn stop_signal(&self) -> StopSignal {
        self.stop.clone()
    }

    /// What changes the listeners. Once only: later calls return none. Files of Unix sockets go with it.
    pub const fn take_listeners(&mut self) -> Option<Listeners> {
        self.listeners.take()
    }

    /// The control side's ends of the shards' mailboxes, in the order of the shards. Once only: later
    /// calls return none.
    pub fn take_mailboxes(&mut self) -> Vec<Mailbox> {
        core::mem::take(&mut self.mailboxes)
    }

    /// What gives shards their connections with other nodes, if the process is a node of a cluster. Once only:
    /// later calls return none.
    pub const fn take_cluster(&mut self) -> Option<ClusterPorts> {
        self.cluster.take()
    }

    /// What rings when a shard has something for its mailbox.
    #[must_use]
    pub fn bell(&self) -> Bell {
        self.bell.clone()
    }

    /// What tells of the store, if there is one.
    #[must_use]
    pub fn store_watch(&self) -> Option<StoreWatch> {
        let has_store = self.store.read().is_ok_and(|store| store.is_some());
        has_store.then(|| StoreWatch(Arc::clone(&self.store)))
    }

    /// Waits until all shards have ended, and then until everything that they stored is on the disk.
    ///
    /// # Errors
    ///
    /// [`EndError`].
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

fn ids(count: usize) -> impl Iterator<Item = ShardId> {
    (0..=u8::MAX).map(ShardId).take(count)
}

/// The engines of all shards in their order, which know all that is stored.
fn engines(
    settings: &ShardsSettings,
    clock: Clock,
    called_off: &AtomicBool,
) -> Result<(Vec<Engine>, Option<OpenStore>), StartError> {
    let entropy = || entropy::seed().map_err(|error| StartError::Thread(error.to_string()));
    let shared = settings.cluster.map(|cluster| cluster.seed);
    let fresh = shared.map_or_else(|| entropy().map(Seed), Ok)?;
    let store = settings.store.as_ref();
    let store = store
        .map(|settings| store::open(settings, fresh, shared))
        .transpose()?;
    let seed = store.as_ref().map_or(fresh, OpenStore::seed);
    if shared.is_some_and(|shared| shared != seed) {
        return Err(StartError::Store(FOREIGN_STORE.to_owned()));
    }
    let count = settings.cores.len();
    let epochs = Arc::new(match shared {
        Some(_) => Epochs::in_cluster(count),
        None => Epochs::new(count),
    });
    let mut engines = Vec::new();
    for shard in ids(count) {
        let place = ShardInfo {
            shard,
            shards: count,
            seed,
            epochs: Arc::clone(&epochs),
            clock: clock.wall(),
            chance: entropy()?,
            store: store.as_ref().map(OpenStore::first),
        };
        engines.push(Engine::new(
            Arc::clone(&settings.engine),
            place,
            clock.now(),
        ));
    }
    if let Some(store) = &store {
        let source = store::Source {
            database: &store.database,
            clock: clock.wall(),
            seed,
            called_off,
        };
        let found = store::restore(source, &mut engines, clock.now())?;
        // The clock began right before the store was opened.
        found.log(clock.running());
    }
    Ok((engines, store))
}

/// The control side's ends of what leads to the shards.
type Outlets = (Vec<Mailbox>, Vec<OrderOutlet>, Option<ClusterPorts>);

/// Starts the store and tells each shard's thread its surroundings, upon which it turns.
fn introduce(
    tells: Vec<mpsc::Sender<Surroundings>>,
    wakers: &Arc<[Waker]>,
    bell: &Bell,
    store: Option<OpenStore>,
    clock: Clock,
    cluster: Option<ClusterSettings>,
) -> Result<(Outlets, Option<Store>), StartError> {
    let count = wakers.len();
    let flags: Arc<[_]> = ids(count).map(|_| Arc::new(SleepFlag::new())).collect();
    let (store, ports) = match store {
        Some(store) => {
            let shards = flags.iter().zip(wakers.iter()).map(|(sleeping, waker)| {
                let (sleeping, waker) = (Arc::clone(sleeping), waker.clone());
                Arc::new(ShardWake { sleeping, waker }) as Arc<dyn Wake>
            });
            let (store, ports) = store.start(clock.wall(), shards.collect())?;
            (Some(store), ports.into_iter().map(Some).collect())
        }
        None => (None, (0..count).map(|_| None).collect::<Vec<_>>()),
    };
    let ids: Vec<_> = ids(count).collect();
    let (mut mailboxes, mut outlets) = (Vec::new(), Vec::new());
    let mut nodes = cluster.map(ClusterMesh::new).transpose()?;
    let shards = tells.into_iter().zip(mesh(&ids)).zip(ports).enumerate();
    for (index, ((tell, links), port)) in shards {
        let (flag, waker) = (Arc::clone(&flags[index]), wakers[index].clone());
        let (outlet, orders) = orders::pair(Arc::clone(&flag), waker.clone());
        outlets.push(outlet);
        let cluster = nodes
            .as_mut()
            .map(|nodes| nodes.shard(ids[index], count, &flag, &waker));
        let wake = ShardWake {
            sleeping: Arc::clone(&flag),
            waker: waker.clone(),
        };
        let handshakes = Handshakes::start(format!("handshakes-{index}"), wake);
        let handshakes = handshakes.map_err(|error| StartError::Thread(error.to_string()))?;
        let (control, mailbox) = mailbox::pair(bell, flag, waker);
        mailboxes.push(control);
        let told = tell.send(Surroundings {
            links,
            wakers: Arc::clone(wakers),
            flags: Arc::clone(&flags),
            mailbox,
            orders,
            port: port.map(PortEnd::new),
            handshakes,
            cluster,
        });
        told.map_err(|_| StartError::Thread("it ended early".into()))?;
    }
    let nodes = nodes.map(ClusterMesh::into_ports);
    Ok(((mailboxes, outlets, nodes), store))
}

/// The wakers of all shards in their order, or why one of them is not there.
fn gather(hellos: &mpsc::Receiver<Hello>, count: usize) -> Result<Arc<[Waker]>, StartError> {
    let mut wakers = Vec::new();
    while wakers.len() < count {
        let (id, hello) = hellos
            .recv()
            .map_err(|_| StartError::Thread("it ended early".into()))?;
        wakers.push((id, hello?));
    }
    wakers.sort_by_key(|(id, _)| *id);
    Ok(wakers.into_iter().map(|(_, waker)| waker).collect())
}
