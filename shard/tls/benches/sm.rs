//! Server-side cost of SM handshakes and records, compared with `speed` of OpenSSL 4:
//!
//! ```sh
//! PATH=~/.cache/skein/tools/openssl/bin:$PATH cargo bench -p shard-tls --bench sm
//! ```
//!
//! Time is processor time, and the best of several runs counts. Each ratio compares with OpenSSL's time for the
//! same primitives; it is missing where the `openssl` on the path lacks one.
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
#[path = "../tests/tls/sm_authority.rs"]
mod sm_authority;
#[path = "../tests/tls/tlcp_client.rs"]
mod tlcp_client;

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use client::{Pair, acceptor};
use nix::time::{ClockId, clock_gettime};
use rustls::ClientConfig;
use rustls::client::Resumption;
use shard_tls::{Progress, TlsAcceptor, TlsConnection};
use sm_authority::{SmAuthority, SmIdentity};
use tlcp_client::{ECC_CBC, ECC_GCM, ECDHE_GCM, Tlcp};

/// Number of runs; the fastest is reported.
const RUNS: usize = 50;

fn main() {
    let authority = SmAuthority::new();
    let (acceptor, pair) = (acceptor(&authority.settings()), authority.pair("device"));
    let resuming = authority.client_config(None);
    let mut full = resuming.clone();
    full.resumption = Resumption::disabled();
    let (full, resuming) = (Arc::new(full), Arc::new(resuming));

    // `speed` has no SM2 key exchange or decryption. Multiplying the base point counts as a signature,
    // and multiplying another point as a verification.
    let (sign, verify) = (speed(&["sm2"], 3), speed(&["sm2"], 4));
    println!("openssl speed sm2: {sign:.0} signatures/s, {verify:.0} verifications/s");
    let report = |name: &str, [signs, verifies]: [f64; 2], run: &dyn Fn() -> f64| {
        let seconds = fastest(run);
        let ratio = (signs / sign + verifies / verify) / seconds;
        println!(
            "{name}: {:.0} handshakes/s, {ratio:.2} of OpenSSL",
            1.0 / seconds
        );
    };
    report("RFC 8998, full", [2.0, 1.0], &|| rfc8998(&acceptor, &full));
    drop(Pair::open(&acceptor, &resuming));
    report("RFC 8998, resumed", [1.0, 1.0], &|| {
        rfc8998(&acceptor, &resuming)
    });
    report("TLCP ECC", [1.0, 1.0], &|| tlcp(&acceptor, ECC_GCM, &[]));
    report("TLCP ECDHE", [2.0, 3.0], &|| {
        tlcp(&acceptor, ECDHE_GCM, &pair)
    });

    for size in [256, 16 * 1024] {
        let bytes = size.to_string();
        let rate = |name| speed(&["-bytes", &bytes, "-evp", name], 3);
        let (gcm, cbc) = (
            rate("sm4-gcm"),
            1.0 / (1.0 / rate("sm4-cbc") + 1.0 / rate("sm3")),
        );
        let text = vec![7; size];
        let mut pair = Pair::open(&acceptor, &full);
        let sealed: Vec<_> = (0..RUNS).map(|_| pair.seal(&text)).collect();
        records(pair.server, &text, &sealed, gcm);
        for (suite, reference) in [(ECC_GCM, gcm), (ECC_CBC, cbc)] {
            let mut client = Tlcp::open(&acceptor, suite, &[]);
            let sealed: Vec<_> = (0..RUNS).map(|_| client.seal(23, &text)).collect();
            records(client.server, &text, &sealed, reference);
        }
    }

    idle(|| Pair::open(&acceptor, &full).server);
    for suite in [ECC_GCM, ECC_CBC] {
        idle(|| Tlcp::open(&acceptor, suite, &[]).server);
    }
}

/// A field of the result line of `openssl speed -mr`, such as `+F:25:SM4-GCM:95664360.00`.
fn speed(arguments: &[&str], field: usize) -> f64 {
    let mut command = Command::new("openssl");
    command
        .args(["speed", "-mr", "-seconds", "1"])
        .args(arguments);
    let report = command.output().map_or_default(|it| it.stdout);
    let report = String::from_utf8_lossy(&report);
    let line = report.lines().find(|line| line.starts_with("+F"));
    let number = line.and_then(|line| line.split(':').nth(field)?.parse().ok());
    number.unwrap_or(f64::NAN)
}

/// Seconds of processor time that `act` takes.
fn timed(act: impl FnOnce()) -> f64 {
    let now = || Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap());
    let start = now();
    act();
    now().saturating_sub(start).as_secs_f64()
}

fn fastest(mut run: impl FnMut() -> f64) -> f64 {
    (0..RUNS).map(|_| run()).fold(f64::INFINITY, f64::min)
}

fn rfc8998(acceptor: &TlsAcceptor, config: &Arc<ClientConfig>) -> f64 {
    let (mut pair, mut seconds) = (Pair::new(acceptor, config, "localhost"), 0.0);
    while pair.progress != Progress::Established {
        let (mut flight, mut wire) = (Vec::new(), Vec::new());
        while pair.client.wants_write() {
            pair.client.write_tls(&mut flight).unwrap();
        }
        seconds += timed(|| pair.feed_server(&flight, &mut wire).unwrap());
        pair.feed_client(&wire);
    }
    seconds
}

fn tlcp(acceptor: &TlsAcceptor, suite: u16, identities: &[SmIdentity]) -> f64 {
    let mut client = Tlcp::new(acceptor, suite, identities);
    let hello = client.hello(&|_, _| {});
    let first = timed(|| assert_eq!(client.deliver(&hello), Ok(Progress::Handshaking)));
    let flight = client.second_flight(&|_, _| {}).concat();
    first + timed(|| assert_eq!(client.deliver(&flight), Ok(Progress::Established)))
}

/// One record for each call; `reference` is OpenSSL's rate in bytes per second.
fn records(mut server: TlsConnection, text: &[u8], sealed: &[Vec<u8>], reference: f64) {
    let (mut plain, mut wire, mut sealed) = (Vec::new(), Vec::new(), sealed.iter());
    let receive = fastest(|| {
        plain.clear();
        let record = sealed.next().unwrap();
        timed(|| assert!(server.receive(record, &mut plain, &mut wire).is_ok()))
    });
    let send = fastest(|| {
        wire.clear();
        timed(|| server.send(text, &mut wire).unwrap())
    });
    let [send, receive] = [send, receive].map(|seconds| {
        let rate = text.len() as f64 / seconds;
        format!(
            "{:.1} MB/s ({:.2} of OpenSSL)",
            rate / 1e6,
            rate / reference
        )
    });
    let suite = server.peer().unwrap().suite;
    println!("{suite}, {} B: send {send}, receive {receive}", text.len());
}

fn idle(connect: impl Fn() -> TlsConnection) {
    let mut suite = "";
    let heap = allocation_counter::measure(|| {
        let mut server = connect();
        suite = server.take_peer().unwrap().suite;
        std::mem::forget(server);
    });
    let bytes = usize::try_from(heap.bytes_current).unwrap() + size_of::<TlsConnection>();
    println!("{suite}, an idle connection: {bytes} bytes");
}
