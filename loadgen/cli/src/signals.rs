//! SIGINT and SIGTERM handling.

use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

/// The conventional exit code after SIGINT.
const INTERRUPTED: i32 = 130;

/// Signals within this time count as one, because `timeout` signals a process and then its group.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// Returns a flag that the first signal sets. A later signal exits immediately.
pub(crate) fn stop_flag() -> anyhow::Result<Arc<AtomicBool>> {
    let mut signals = Signals::new([SIGINT, SIGTERM]).context("watch for signals")?;
    let stop = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&stop);
    let handle_signals = move || {
        let mut first = None;
        for _ in &mut signals {
            flag.store(true, Ordering::Relaxed);
            if first.get_or_insert_with(Instant::now).elapsed() > DEBOUNCE {
                process::exit(INTERRUPTED);
            }
        }
    };
    let thread = thread::Builder::new().name("signals".to_owned());
    thread.spawn(handle_signals).context("watch for signals")?;
    Ok(stop)
}
