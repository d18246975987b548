//! Shutdown signals: SIGTERM and SIGINT.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use signal_hook::consts::{SIGINT, SIGTERM};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Set by the first signal, even if nothing waits for one.
static HAS_ARRIVED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// The signals that end the broker.
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Catches the signals from here on, on the current tokio runtime.
    pub(crate) fn catch() -> io::Result<Self> {
        for number in [SIGINT, SIGTERM] {
            signal_hook::flag::register(number, Arc::clone(&HAS_ARRIVED))?;
        }
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Whether the process has been told to end.
    pub(crate) fn has_arrived() -> bool {
        HAS_ARRIVED.load(Ordering::SeqCst)
    }

    /// Waits for a signal and returns its name.
    pub(crate) async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}
