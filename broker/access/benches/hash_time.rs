//! Argon2id verification time with reused and with fresh memory:
//! `cargo bench -p broker-access --bench hash_time`.
//!
//! Uses the broker's allocator, which determines when memory is returned to the kernel.
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark reads the clock and the process's figures, and prints"
)]

use std::time::{Duration, Instant};

use broker_access::{HashMemory, Password, hash_password};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const ROUNDS: usize = 100;

/// The number of minor page faults of this process.
fn page_faults() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    let fields = stat.rsplit(") ").next().expect("a name in brackets");
    let field = fields.split(' ').nth(7).and_then(|text| text.parse().ok());
    field.expect("a number")
}

fn main() {
    let stored = hash_password(b"open sesame", b"0123456789abcdef").expect("valid");
    let stored = Password::new(&stored).expect("valid");
    let mut memory = HashMemory::default();
    assert!(stored.verify_with(&mut memory, b"open sesame"));
    let mut variants: [(&str, &mut dyn FnMut() -> bool); 2] = [
        ("memory of its own", &mut || stored.verify(b"open sesame")),
        ("memory that is kept", &mut || {
            stored.verify_with(&mut memory, b"open sesame")
        }),
    ];
    let mut spent = [const { Vec::<Duration>::new() }; 2];
    let mut faults = [0; 2];
    // Alternate, so that other load on the machine affects both variants.
    for _ in 0..ROUNDS {
        for (variant, (_, verify)) in variants.iter_mut().enumerate() {
            let (before, start) = (page_faults(), Instant::now());
            assert!(verify());
            spent[variant].push(start.elapsed());
            faults[variant] += page_faults() - before;
        }
    }
    for (variant, (name, _)) in variants.iter().enumerate() {
        spent[variant].sort_unstable();
        let (median, each) = (spent[variant][ROUNDS / 2], faults[variant] / ROUNDS as u64);
        println!("{name}: {median:.1?}, {each} page faults");
    }
}
