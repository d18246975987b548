//! Signal handling, so that child processes are stopped before this program exits.

use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use procfs_core::FromRead;
use procfs_core::process::Status;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

/// The conventional exit code after SIGINT.
pub(crate) const INTERRUPTED: u8 = 130;

/// The pause between two checks of a condition.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Number of signals after which this program exits without cleanup.
const SIGNALS_MAX: u32 = 3;

/// A shared count of termination signals.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interrupt(Arc<AtomicU32>);

impl Interrupt {
    /// Installs the handlers. The first signal stops child processes, the second kills them, and
    /// the third exits immediately.
    pub(crate) fn watch() -> Result<Self> {
        let mut handled = vec![SIGINT, SIGTERM];
        let status = Status::from_file("/proc/self/status").context("read how signals are set")?;
        // Keep SIGHUP ignored under `nohup`.
        if status.sigign & (1 << (SIGHUP - 1)) == 0 {
            handled.push(SIGHUP);
        }
        let mut signals = Signals::new(handled).context("watch signals")?;
        let interrupt = Self::default();
        let shared = interrupt.clone();
        let listen = move || {
            for _ in &mut signals {
                if shared.record() >= SIGNALS_MAX {
                    process::exit(INTERRUPTED.into());
                }
            }
        };
        let thread = thread::Builder::new().name("signals".to_owned());
        thread.spawn(listen).context("watch signals")?;
        Ok(interrupt)
    }

    /// Counts a signal and returns the total.
    pub(crate) fn record(&self) -> u32 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Whether a signal has arrived.
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    /// Whether a second signal has arrived, which skips graceful shutdown.
    pub(crate) fn is_repeated(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 1
    }

    /// Fails if a signal has arrived.
    pub(crate) fn check(&self) -> Result<()> {
        ensure!(!self.is_set(), "interrupted");
        Ok(())
    }

    /// Calls `poll` until it returns a value. Fails on a signal, or after `timeout`.
    pub(crate) fn wait_for<T>(
        &self,
        what: &str,
        timeout: Duration,
        mut poll: impl FnMut() -> Result<Option<T>>,
    ) -> Result<T> {
        let started = Instant::now();
        loop {
            if let Some(value) = poll()? {
                return Ok(value);
            }
            self.check()?;
            ensure!(
                started.elapsed() <= timeout,
                "timed out after {timeout:?} waiting for {what}"
            );
            thread::sleep(POLL_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_signal_counts_as_repeated() {
        let interrupt = Interrupt::default();
        assert!(!interrupt.is_set() && interrupt.check().is_ok());
        assert_eq!(interrupt.record(), 1);
        assert!(interrupt.is_set() && !interrupt.is_repeated() && interrupt.check().is_err());
        interrupt.record();
        assert!(interrupt.is_repeated());
    }
}
