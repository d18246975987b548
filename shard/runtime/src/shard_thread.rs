//! The thread of one shard, and the only place that names glommio.

use std::sync::{Arc, Once, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use shard_engine::Engine;
use shard_uring::{Driver, DriverSettings, IoBackend, Waker, stay_at, take_short_slices};
use tracing::warn;
use wire_message::ShardId;

use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::handshakes::Handshakes;
use crate::limits::{GLOMMIO_IO_BYTES, GLOMMIO_PREEMPT, GLOMMIO_RING_DEPTH};
use crate::links::{Link, LinkEnd};
use crate::listening::Share;
use crate::mailbox::ShardMailbox;
use crate::orders::OrderInlet;
use crate::quic::QuicListeners;
use crate::shard::{Listening, Shard, State};
use crate::sleep_flag::SleepFlag;
use crate::start_error::StartError;
use crate::stop::Ending;
use crate::store::PortEnd;
use crate::transport::TransportSettings;
use crate::whereabouts::Whereabouts;

/// What a thread tells before it turns.
pub(crate) type Hello = (ShardId, Result<Waker, StartError>);

/// What a thread is told before it turns.
pub(crate) struct Surroundings {
    pub(crate) links: Vec<LinkEnd>,
    /// Wakers and flags of all shards, its own included.
    pub(crate) wakers: Arc<[Waker]>,
    pub(crate) flags: Arc<[Arc<SleepFlag>]>,
    pub(crate) mailbox: ShardMailbox,
    pub(crate) orders: OrderInlet,
    pub(crate) port: Option<PortEnd>,
    pub(crate) handshakes: Handshakes,
    pub(crate) cluster: Option<Box<Cluster>>,
}

/// What a thread makes its shard from.
pub(crate) struct Seedling {
    pub(crate) id: ShardId,
    /// The processor to pin the thread to.
    pub(crate) core: Option<usize>,
    /// Where it may run beside that.
    pub(crate) free_core: Option<usize>,
    pub(crate) engine: Engine,
    /// What it listens with.
    pub(crate) share: Share,
    pub(crate) transports: Arc<[Arc<TransportSettings>]>,
    pub(crate) driver: DriverSettings,
    pub(crate) grace: Duration,
    pub(crate) clock: Clock,
    pub(crate) ending: Arc<Ending>,
}

/// Starts the thread. It says hello with its waker, or with why it ended, and turns once it is told its
/// surroundings.
pub(crate) fn spawn(
    seedling: Seedling,
    hello: mpsc::Sender<Hello>,
    surroundings: mpsc::Receiver<Surroundings>,
) -> Result<JoinHandle<()>, StartError> {
    let name = format!("shard-{}", seedling.id.0);
    let thread = thread::Builder::new().name(name);
    let run = move || run(seedling, &hello, &surroundings);
    thread
        .spawn(run)
        .map_err(|error| StartError::Thread(error.to_string()))
}

/// A shard's thread. Errors go to whoever starts the shards; if nobody listens any more, the start
/// has failed elsewhere.
fn run(
    mut seedling: Seedling,
    hello: &mpsc::Sender<Hello>,
    surroundings: &mpsc::Receiver<Surroundings>,
) {
    let id = seedling.id;
    let (executor, driver, quic) = match make(&mut seedling) {
        Ok(made) => made,
        Err(error) => {
            _ = hello.send((id, Err(error)));
            return;
        }
    };
    // Without, it waits longer where others want its processor, and does the same.
    _ = take_short_slices();
    _ = hello.send((id, Ok(driver.waker())));
    let Ok(surroundings) = surroundings.recv() else {
        return;
    };
    let turns = grow(seedling, driver, quic, surroundings).run();
    match executor {
        Some(executor) => executor.run(turns),
        None => futures_lite::future::block_on(turns),
    }
}

/// What can fail on the shard's own thread. Glommio needs `io_uring`, so epoll has no executor.
fn make(
    seedling: &mut Seedling,
) -> Result<(Option<LocalExecutor>, Driver, QuicListeners), StartError> {
    seedling.core = seedling.core.filter(|core| pin(*core));
    let executor = match seedling.driver.backend {
        IoBackend::Epoll => None,
        IoBackend::IoUring => Some(executor(seedling.core)?),
    };
    let mut driver = Driver::new(seedling.driver)?;
    let mut quic = QuicListeners::default();
    for (address, mut listener) in seedling.share.quic.drain(..) {
        let opened = listener.accept(true, &mut driver);
        opened.map_err(|source| StartError::Listen { address, source })?;
        quic.insert(Box::new(listener));
    }
    Ok((executor, driver, quic))
}

/// Pins the calling thread, and returns whether that worked. Glommio would panic if it does not.
fn pin(core: usize) -> bool {
    static WARNING: Once = Once::new();
    let pinned = stay_at(&[core]);
    if let Err(error) = &pinned {
        WARNING.call_once(|| {
            warn!(code = "shards_not_pinned", %error, "Could not set the CPU affinity of the shards; allow sched_setaffinity to pin them");
        });
    }
    pinned.is_ok()
}

/// An executor that never sleeps by itself. If its timer for preemption fires before a task got its
/// turn, as happens when others take the processor, glommio 0.9 takes the thread for idle and sleeps in
/// its own ring, where nothing wakes it. So that timer is put off for good, and there must be no other
/// timer of glommio in this thread.
fn executor(core: Option<usize>) -> Result<LocalExecutor, StartError> {
    // The builder takes for granted that this works.
    glommio::CpuSet::online().map_err(|error| StartError::Processors(error.to_string()))?;
    LocalExecutorBuilder::new(core.map_or(Placement::Unbound, Placement::Fixed))
        .io_memory(GLOMMIO_IO_BYTES)
        .ring_depth(GLOMMIO_RING_DEPTH)
        .preempt_timer(GLOMMIO_PREEMPT)
        .make()
        .map_err(|error| StartError::Thread(error.to_string()))
}

fn grow(
    seedling: Seedling,
    mut driver: Driver,
    quic: QuicListeners,
    surroundings: Surroundings,
) -> Shard {
    let Seedling {
        id,
        core,
        free_core,
        mut engine,
        share,
        transports,
        grace,
        clock,
        ending,
        driver: _,
    } = seedling;
    let Surroundings {
        links,
        wakers,
        flags,
        mailbox,
        orders,
        port,
        handshakes,
        cluster,
    } = surroundings;
    if cluster.is_some() {
        engine.await_members();
    }
    let mut listening = Listening::new(&transports);
    for (listener, socket) in share.sockets {
        listening.open(listener, socket, &mut driver);
    }
    let connect = |end: LinkEnd| -> Link {
        let peer = end.peer().index();
        let peer_id = driver.add_peer(wakers[peer].clone());
        end.connect(peer_id, Arc::clone(&flags[peer]))
    };
    let links = links.into_iter().map(connect).collect();
    let now = clock.now();
    Shard {
        id,
        engine,
        driver,
        links,
        mailbox,
        port,
        sleeping: Arc::clone(&flags[id.index()]),
        ending,
        clock,
        listening,
        orders,
        quic,
        handshakes,
        cluster,
        grace,
        whereabouts: core
            .zip(free_core)
            .and_then(|(home, free)| Whereabouts::new(home, free, now)),
        state: State::new(now),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    /// Three times what glommio's own timer for preemption would take.
    const LATE: Duration = Duration::from_millis(300);

    /// An executor that wants to preempt before a task got its turn sleeps though the task could run.
    /// The moment for that is too short to be met in a test, so this shows that it never wants to.
    #[test]
    fn an_executor_never_wants_to_preempt_however_late_a_turn_is() {
        let core = crate::available_cores()[0];
        let executor = executor(Some(core)).expect("there is io_uring");
        executor.run(async {
            for _ in 0..2 {
                let start = Instant::now();
                while start.elapsed() < LATE {
                    std::hint::spin_loop();
                }
                assert!(!glommio::executor().need_preempt());
                // Glommio looks at its timers here.
                futures_lite::future::yield_now().await;
            }
        });
    }
}
