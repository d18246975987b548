//! The thread of one worker, and the only place that names glommio.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::thread::{self, JoinHandle};

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use loadgen_plan::{Audience, Worker as Place};
use loadgen_work::Crew;
use shard_uring::{Driver, DriverSettings, IoBackend, set_affinity};

use crate::clock;
use crate::limits::{GLOMMIO_IO_BYTES, GLOMMIO_PREEMPT, GLOMMIO_RING_DEPTH};
use crate::mailbox::{Address, Mailbox, mailbox};
use crate::message::{Notice, Setup};
use crate::quic::Quic;
use crate::run_error::RunError;
use crate::transport::Transport;
use crate::worker::{Datagrams, State, Worker};

/// What a thread tells before it turns: where its mail goes, or why there is none.
pub(crate) type Hello = (u16, Result<Address, RunError>);

/// What a thread makes its worker from.
pub(crate) struct Seed {
    pub(crate) setup: Setup,
    pub(crate) audience: Arc<Audience>,
    /// The worker's number among those of all processes.
    pub(crate) index: u16,
    pub(crate) backend: IoBackend,
    pub(crate) notices: Sender<(u16, Notice)>,
}

/// Starts the thread. It says hello, and turns once it is told where its peers are.
pub(crate) fn spawn(
    seed: Seed,
    hello: Sender<Hello>,
    peers: Receiver<Vec<Address>>,
) -> Result<JoinHandle<()>, RunError> {
    let thread = thread::Builder::new().name(format!("worker-{}", seed.index));
    thread
        .spawn(move || run(seed, hello, &peers))
        .map_err(|error| RunError::Worker(error.to_string()))
}

fn run(seed: Seed, hello: Sender<Hello>, peers: &Receiver<Vec<Address>>) {
    let index = seed.index;
    let made = executor(&seed).and_then(|executor| {
        let settings = DriverSettings {
            backend: seed.backend,
            ..DriverSettings::default()
        };
        let driver = Driver::new(settings).map_err(|error| RunError::Machine(error.to_string()))?;
        let plan = &seed.setup.plan;
        let transport = Transport::new(plan, seed.setup.run)?;
        let datagrams = if plan.target.transport.quic {
            let quic = Quic::new(&plan.target, plan.clients(), clock::start())?;
            Some(Datagrams::new(quic))
        } else {
            None
        };
        Ok((executor, driver, transport, datagrams))
    });
    let (executor, driver, transport, datagrams) = match made {
        Ok(made) => made,
        Err(error) => {
            _ = hello.send((index, Err(error)));
            return;
        }
    };
    let (address, mailbox) = mailbox(driver.waker());
    _ = hello.send((index, Ok(address)));
    drop(hello);
    let Ok(peers) = peers.recv() else {
        return;
    };
    let state = State::new(seed.setup.plan.clients(), peers.len(), transport, datagrams);
    let worker = hire(seed, driver, mailbox, peers, state);
    match executor {
        Some(executor) => executor.run(worker.run()),
        None => futures_lite::future::block_on(worker.run()),
    }
}

fn hire(seed: Seed, driver: Driver, mailbox: Mailbox, peers: Vec<Address>, state: State) -> Worker {
    let Setup {
        plan,
        run,
        first,
        workers,
        ..
    } = seed.setup;
    let place = Place {
        index: seed.index,
        count: workers,
    };
    let crew = Crew::new(Arc::clone(&plan), seed.audience, place, run);
    Worker {
        place,
        plan,
        crew,
        driver,
        mailbox,
        peers,
        first_peer: first,
        notices: seed.notices,
        state,
    }
}

/// Pins the thread, and makes its executor. Glommio needs `io_uring`, so epoll has none.
///
/// The executor never sleeps by itself. If its timer for preemption fires before a task got its
/// turn, glommio 0.9 takes the thread for idle and sleeps in its own ring, where nothing wakes it. So that
/// timer is put off for good, and there must be no other timer of glommio in this thread.
fn executor(seed: &Seed) -> Result<Option<LocalExecutor>, RunError> {
    let worker = |error: String| RunError::Worker(error);
    let cpu = seed.setup.cpus.iter().cycle().nth(seed.index.into());
    if let Some(&cpu) = cpu {
        set_affinity(&[cpu])
            .map_err(|error| worker(format!("pin a thread to CPU {cpu}: {error}")))?;
    }
    if seed.backend == IoBackend::Epoll {
        return Ok(None);
    }
    // The builder takes for granted that this works.
    glommio::CpuSet::online().map_err(|error| worker(error.to_string()))?;
    let placement = cpu.copied().map_or(Placement::Unbound, Placement::Fixed);
    LocalExecutorBuilder::new(placement)
        .io_memory(GLOMMIO_IO_BYTES)
        .ring_depth(GLOMMIO_RING_DEPTH)
        .preempt_timer(GLOMMIO_PREEMPT)
        .make()
        .map(Some)
        .map_err(|error| worker(error.to_string()))
}
