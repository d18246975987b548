//! Benchmark of importing, looking up and updating a million built-in users.
//!
//! Run `cargo bench -p broker-control --bench users`, optionally with another count after `--`.
#![expect(
    clippy::cast_precision_loss,
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark reads the clock and the process's memory, and prints"
)]

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use broker_access::User;
use broker_control::{DynamicAccess, UserChange, UserStore};

/// The batch size of `skein users import`.
const CHUNK: usize = 1000;

const LOOKUPS: usize = 100_000;

const CHANGES: usize = 1000;

/// A hash in the broker's format. All users share it, because hashing a million passwords takes hours.
const HASH: &str = "$argon2id$v=19$m=19456,t=2,p=1$bm9ib2R5IGlzIGhlcmU$qJ0yS3rW8n5x1cTz7uKfVbGhPmLdEaRoIiQwNtXyZ0M";

fn name(number: usize) -> String {
    format!("device-{number:08}")
}

fn user(number: usize) -> UserChange {
    let line = format!("{}:{HASH}", name(number));
    let (name, user) = User::parse(&line).expect("valid");
    UserChange::Set(name.into(), user)
}

/// Resident memory of the process, in bytes.
fn resident() -> u64 {
    let status = fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kilobytes.expect("the status has VmRSS") << 10
}

fn size(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).expect("readable");
    let sizes = files.map(|file| file.expect("readable").metadata().map_or(0, |it| it.len()));
    sizes.sum()
}

/// Calls `run` repeatedly, and returns the median, 99th percentile and maximum of its duration.
fn measure(times: usize, mut run: impl FnMut(usize)) -> [Duration; 3] {
    let mut elapsed: Vec<_> = (0..times)
        .map(|number| {
            let start = Instant::now();
            run(number);
            start.elapsed()
        })
        .collect();
    elapsed.sort_unstable();
    [
        elapsed[times / 2],
        elapsed[times * 99 / 100],
        elapsed[times - 1],
    ]
}

/// A deterministic pseudo-random index below `count`.
fn scattered(number: usize, count: usize) -> usize {
    number.wrapping_mul(2_654_435_761) % count
}

fn measure_lookups(users: &UserStore, count: usize) -> [Duration; 3] {
    measure(LOOKUPS, |number| {
        let found = users.find(&name(scattered(number, count)));
        assert!(found.expect("readable").is_some());
    })
}

fn main() {
    let number = std::env::args().skip(1).find_map(|word| word.parse().ok());
    let count: usize = number.unwrap_or(1_000_000);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let before = resident();
    let users = DynamicAccess::open(folder.path())
        .expect("a new store opens")
        .users;
    let start = Instant::now();
    for first in (0..count).step_by(CHUNK) {
        let chunk: Vec<_> = (first..count.min(first + CHUNK)).map(user).collect();
        users.change(&chunk).expect("written");
    }
    let elapsed = start.elapsed();
    assert_eq!(users.len(), count);
    let rate = count as f64 / elapsed.as_secs_f64();
    println!(
        "{count} users taken over in {elapsed:.1?}, {rate:.0} a second, {CHUNK} at once, each on the disk"
    );
    let report = |what: &str, [median, p99, longest]: [Duration; 3]| {
        println!("{what}: median {median:.1?}, one of a hundred {p99:.1?}, longest {longest:.1?}");
    };
    report("a user found", measure_lookups(&users, count));
    let missing = measure(LOOKUPS, |number| {
        let found = users.find(&format!("nobody-{number}"));
        assert!(found.expect("readable").is_none());
    });
    report("nobody of that name", missing);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let finder = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            for number in 0.. {
                if is_done.load(Ordering::Relaxed) {
                    break;
                }
                let start = Instant::now();
                _ = users
                    .find(&name(scattered(number, count)))
                    .expect("readable");
                longest = longest.max(start.elapsed());
            }
            longest
        });
        let changed = measure(CHANGES, |number| {
            let change = user(scattered(number, count));
            users.change(&[change]).expect("written");
        });
        is_done.store(true, Ordering::Relaxed);
        report("one user changed, on the disk", changed);
        let longest = finder.join().expect("the lookup thread succeeds");
        println!("meanwhile a user was found within {longest:.1?}");
    });
    let grown = resident().saturating_sub(before);
    let on_disk = size(&folder.path().join("users"));
    println!(
        "memory {:.1} MB, {:.1} bytes a user; on the disk {:.0} MB",
        grown as f64 / 1e6,
        grown as f64 / count as f64,
        on_disk as f64 / 1e6
    );
    drop(users);
    let start = Instant::now();
    let users = DynamicAccess::open(folder.path())
        .expect("the stored data is valid")
        .users;
    println!(
        "opened again in {:.1?}, with {} users",
        start.elapsed(),
        users.len()
    );
}
