//! Signal handling.

use std::process;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use loadgen_engine::Controls;
use signal_hook::consts::{SIGINT, SIGTERM, SIGUSR1};
use signal_hook::iterator::Signals;

/// The conventional exit code after SIGINT.
const INTERRUPTED: i32 = 130;

/// Signals within this time count as one, because `timeout` signals a process and then its group.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// SIGUSR1 ends the current stage. The first SIGINT or SIGTERM stops the run, and a later one exits immediately.
pub(crate) fn controls() -> anyhow::Result<Arc<Controls>> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGUSR1]).context("watch for signals")?;
    let controls = Arc::new(Controls::default());
    let flags = Arc::clone(&controls);
    let handle_signals = move || {
        let mut first = None;
        for signal in &mut signals {
            if signal == SIGUSR1 {
                flags.next_stage.store(true, Ordering::Relaxed);
                continue;
            }
            flags.stop.store(true, Ordering::Relaxed);
            if first.get_or_insert_with(Instant::now).elapsed() > DEBOUNCE {
                process::exit(INTERRUPTED);
            }
        }
    };
    let thread = thread::Builder::new().name("signals".to_owned());
    thread.spawn(handle_signals).context("watch for signals")?;
    Ok(controls)
}
