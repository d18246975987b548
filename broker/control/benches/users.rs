//! A million built-in users: taken over, found, changed. `cargo bench -p broker-control --bench users`, with another number behind `--`.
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

/// As many as `skein users import` sends at once.
const CHUNK: usize = 1000;

const LOOKS: usize = 100_000;

const CHANGES: usize = 1000;

/// As the broker writes it; all have the same, for hashing a million takes hours.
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
    kilobytes.expect("the kernel says so") << 10
}

fn size(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).expect("readable");
    let sizes = files.map(|file| file.expect("readable").metadata().map_or(0, |it| it.len()));
    sizes.sum()
}

/// Runs something often: the median, one of a hundred, and the longest.
fn spread(times: usize, mut run: impl FnMut(usize)) -> [Duration; 3] {
    let mut spent: Vec<_> = (0..times)
        .map(|number| {
            let start = Instant::now();
            run(number);
            start.elapsed()
        })
        .collect();
    spent.sort_unstable();
    [spent[times / 2], spent[times * 99 / 100], spent[times - 1]]
}

/// Numbers all over the place, the same each time.
fn scattered(number: usize, count: usize) -> usize {
    number.wrapping_mul(2_654_435_761) % count
}

fn look(users: &UserStore, count: usize) -> [Duration; 3] {
    spread(LOOKS, |number| {
        let found = users.find(&name(scattered(number, count)));
        assert!(found.expect("readable").is_some());
    })
}

fn main() {
    let number = std::env::args().skip(1).find_map(|word| word.parse().ok());
    let count: usize = number.unwrap_or(1_000_000);
    let place = tempfile::tempdir().expect("there is a place");
    let before = resident();
    let users = DynamicAccess::open(place.path()).expect("a new one").users;
    let start = Instant::now();
    for first in (0..count).step_by(CHUNK) {
        let chunk: Vec<_> = (first..count.min(first + CHUNK)).map(user).collect();
        users.change(&chunk).expect("written");
    }
    let spent = start.elapsed();
    assert_eq!(users.len(), count);
    let rate = count as f64 / spent.as_secs_f64();
    println!(
        "{count} users taken over in {spent:.1?}, {rate:.0} a second, {CHUNK} at once, each on the disk"
    );
    let report = |what: &str, [middle, rare, longest]: [Duration; 3]| {
        println!("{what}: median {middle:.1?}, one of a hundred {rare:.1?}, longest {longest:.1?}");
    };
    report("a user found", look(&users, count));
    let missing = spread(LOOKS, |number| {
        let found = users.find(&format!("nobody-{number}"));
        assert!(found.expect("readable").is_none());
    });
    report("nobody of that name", missing);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let finder = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            for number in 0.. {
                if is_over.load(Ordering::Relaxed) {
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
        let changed = spread(CHANGES, |number| {
            let change = user(scattered(number, count));
            users.change(&[change]).expect("written");
        });
        is_over.store(true, Ordering::Relaxed);
        report("one user changed, on the disk", changed);
        let longest = finder.join().expect("it finds them");
        println!("meanwhile a user was found within {longest:.1?}");
    });
    let grown = resident().saturating_sub(before);
    let on_disk = size(&place.path().join("users"));
    println!(
        "memory {:.1} MB, {:.1} bytes a user; on the disk {:.0} MB",
        grown as f64 / 1e6,
        grown as f64 / count as f64,
        on_disk as f64 / 1e6
    );
    drop(users);
    let start = Instant::now();
    let users = DynamicAccess::open(place.path())
        .expect("as it was written")
        .users;
    println!(
        "opened again in {:.1?}, with {} users",
        start.elapsed(),
        users.len()
    );
}
