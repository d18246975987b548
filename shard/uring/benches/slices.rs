//! Measures disk sync latency while all CPUs are busy, with and without short time slices.
//!
//! `cargo bench -p shard-uring --bench slices -- [FOLDER]`
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a measurement"
)]

use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use shard_uring::take_short_slices;

const SYNCS: usize = 1_000;
const ROUNDS: usize = 3;

type Failure = Box<dyn Error + Send + Sync>;

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1).filter(|one| one != "--bench");
    let folder = arguments
        .next()
        .map_or_else(std::env::temp_dir, PathBuf::from);
    println!("| slices | a sync of 300 bytes, p50 / p90 / p99 us |\n| --- | --- |");
    let (over, folder) = (AtomicBool::new(false), &folder);
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism()?.get() {
            scope.spawn(|| {
                while !over.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let mut measured = Ok(());
        for _ in 0..ROUNDS {
            for is_short in [false, true] {
                // The time slice is a thread attribute, so each run needs a new thread.
                let sync = scope.spawn(move || measure(folder, is_short));
                measured = measured.and(sync.join().unwrap_or_else(|_| Err("it panicked".into())));
            }
        }
        over.store(true, Ordering::Relaxed);
        measured
    })
}

fn measure(folder: &Path, is_short: bool) -> Result<(), Failure> {
    if is_short {
        take_short_slices()?;
    }
    let path = folder.join(format!("skein-slices-{}", std::process::id()));
    let mut file = File::create(&path)?;
    let mut took = Vec::new();
    for _ in 0..SYNCS {
        let begun = Instant::now();
        file.write_all(&[7; 300])?;
        file.sync_data()?;
        took.push(begun.elapsed().as_micros());
    }
    std::fs::remove_file(&path)?;
    took.sort_unstable();
    let at = |percent: usize| took[SYNCS * percent / 100];
    let name = if is_short { "short" } else { "usual" };
    println!("| {name} | {} / {} / {} |", at(50), at(90), at(99));
    Ok(())
}
