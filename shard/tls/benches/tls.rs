//! Server-side cost of handshakes and records, with either cryptography library:
//!
//! ```sh
//! cargo bench -p shard-tls --bench tls
//! cargo bench -p shard-tls --bench tls --features aws-lc-rs
//! ```
//!
//! It reports the CPU time of the fastest batch. Handshakes are compared with
//! the signatures that the command `openssl speed` makes on the same machine.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::cast_precision_loss,
    dead_code,
    deprecated,
    reason = "a benchmark reads clocks, prints, panics on errors, and uses only some test fixtures"
)]

#[path = "../tests/tls/authority.rs"]
mod authority;
#[path = "../tests/tls/client.rs"]
mod client;

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use authority::{Authority, generate_key};
use client::{Pair, VERSIONS, acceptor, config};
use nix::time::{ClockId, clock_gettime};
use rcgen::KeyPair;
use rustls::ClientConfig;
use rustls::client::Resumption;
use shard_tls::{Progress, TlsAcceptor, TlsSettings};

/// Number of batches; the fastest is reported, as the one with the least noise.
const BATCHES: usize = 20;

/// Handshakes in a batch.
const HANDSHAKES: usize = 50;

/// Connections that are idle at the same time.
const IDLE: usize = 10_000;

const LIBRARY: &str = if cfg!(feature = "aws-lc-rs") {
    "aws-lc-rs"
} else {
    "ring"
};

fn main() {
    println!("{LIBRARY}");
    let authority = Authority::new();
    let mut keys = vec![("ECDSA P-256", "ecdsap256", generate_key())];
    // rcgen cannot generate RSA keys.
    match openssl(&["genpkey", "-quiet", "-algorithm", "RSA"]) {
        Some(pem) => keys.push(("RSA 2048", "rsa2048", KeyPair::from_pem(&pem).unwrap())),
        None => println!("without the command openssl there is no RSA key and no proportion"),
    }
    for (name, algorithm, key) in keys {
        let signatures = signatures_per_s(algorithm);
        if let Some(signatures) = signatures {
            println!("{name}: openssl speed makes {signatures:.0} signatures/s");
        }
        let files = authority.sign_key(&key, &["localhost"], |_| {}).files;
        let acceptor = acceptor(&TlsSettings::new(files));
        for version in VERSIONS {
            let resuming = config(&authority, &[version], None);
            let mut whole = resuming.clone();
            whole.resumption = Resumption::disabled();
            for (kind, config) in [("whole", whole), ("resumed", resuming)] {
                let rate = handshakes_per_s(&acceptor, config);
                let version = version.version;
                let proportion = signatures.map_or(f64::NAN, |signatures| rate / signatures);
                println!(
                    "{name}, {version:?}, {kind}: {rate:.0}/s, {proportion:.2} of the signatures"
                );
            }
        }
    }
    let acceptor = acceptor(&TlsSettings::new(authority.server(&["localhost"])));
    for version in VERSIONS {
        let config = Arc::new(config(&authority, &[version], None));
        records(&acceptor, &config);
        idle(&acceptor, &config);
    }
}

/// Runs `openssl` and returns its output; `None` if it is missing or fails.
fn openssl(arguments: &[&str]) -> Option<String> {
    let output = Command::new("openssl").args(arguments).output().ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8(output.stdout).unwrap())
}

/// Signatures in a second, from a line such as `+F4:3:256:25240.0:9320.0`: signatures, then verifications.
fn signatures_per_s(algorithm: &str) -> Option<f64> {
    let report = openssl(&["speed", "-mr", "-seconds", "2", algorithm])?;
    let line = report.lines().find(|line| line.starts_with("+F"))?;
    line.split(':').nth(3)?.parse().ok()
}

/// CPU time of this thread since `start`.
fn since(start: Duration) -> Duration {
    cpu_time().saturating_sub(start)
}

/// CPU time of this thread.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)
        .unwrap()
        .into()
}

fn handshakes_per_s(acceptor: &TlsAcceptor, config: ClientConfig) -> f64 {
    let config = Arc::new(config);
    drop(Pair::open(acceptor, &config));
    let batch = |_| {
        let each = (0..HANDSHAKES).map(|_| handshake(acceptor, &config));
        each.sum::<Duration>()
    };
    let fastest = (0..BATCHES).map(batch).min().unwrap();
    HANDSHAKES as f64 / fastest.as_secs_f64()
}

/// Time that the server's side of one handshake takes.
fn handshake(acceptor: &TlsAcceptor, config: &Arc<ClientConfig>) -> Duration {
    let mut pair = Pair::new(acceptor, config, "localhost");
    let mut sum = Duration::ZERO;
    while pair.progress != Progress::Established {
        let (mut flight, mut wire) = (Vec::new(), Vec::new());
        while pair.client.wants_write() {
            pair.client.write_tls(&mut flight).unwrap();
        }
        let start = cpu_time();
        pair.feed_server(&flight, &mut wire).unwrap();
        sum += since(start);
        pair.feed_client(&wire);
    }
    sum
}

/// Measures the resident memory of an idle connection.
fn idle(acceptor: &TlsAcceptor, config: &Arc<ClientConfig>) {
    let connect = || {
        let mut pair = Pair::open(acceptor, config);
        drop(pair.server.take_peer());
        pair.server
    };
    // Warm up, to exclude one-time allocations.
    drop((0..100).map(|_| connect()).collect::<Vec<_>>());
    let before = resident_bytes();
    let connections = (0..IDLE).map(|_| connect()).collect::<Vec<_>>();
    let bytes = (resident_bytes() - before) / connections.len() as f64;
    println!("an idle connection: {bytes:.0} resident bytes");
}

fn resident_bytes() -> f64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().nth(1));
    kibibytes.unwrap().parse::<f64>().unwrap() * 1024.0
}

/// Measures one record per call, as when a shard handles a single message.
fn records(acceptor: &TlsAcceptor, config: &Arc<ClientConfig>) {
    for size in [256, 16 * 1024] {
        let mut pair = Pair::open(acceptor, config);
        let peer = pair.server.take_peer().unwrap();
        let text = vec![7; size];
        let (mut plain, mut wire) = (Vec::new(), Vec::new());
        let calls = 200_000 / (size + 200) + 1;
        let (mut send, mut receive) = (Duration::MAX, Duration::MAX);
        for _ in 0..10 * BATCHES {
            let sealed = (0..calls).map(|_| pair.seal(&text)).collect::<Vec<_>>();
            let start = cpu_time();
            for record in &sealed {
                plain.clear();
                pair.server.receive(record, &mut plain, &mut wire).unwrap();
            }
            receive = receive.min(since(start));
            let start = cpu_time();
            for _ in 0..calls {
                wire.clear();
                pair.server.send(&text, &mut wire).unwrap();
            }
            send = send.min(since(start));
            wire.clear();
        }
        let each = |time: Duration| time.as_secs_f64() / calls as f64;
        println!(
            "{}, {size} B: send {:.0} ns ({:.0} MB/s), receive {:.0} ns ({:.0} MB/s)",
            peer.suite,
            each(send) * 1e9,
            size as f64 / each(send) / 1e6,
            each(receive) * 1e9,
            size as f64 / each(receive) / 1e6,
        );
    }
}
