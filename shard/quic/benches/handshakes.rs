//! Measures the server's cost of QUIC handshakes:
//!
//! ```sh
//! cargo bench -p shard-quic
//! ```
//!
//! Reports the CPU time of the best batch. Like `cargo bench -p shard-tls`, it also gives the
//! handshake rate relative to the signature rate of `openssl speed` on the same machine.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::cast_precision_loss,
    reason = "measures time, prints it, and ends if it cannot"
)]

#[path = "../tests/harness/lib.rs"]
mod harness;

use std::process::Command;
use std::time::Duration;

use harness::{NAME, SERVER, TRUST, World};
use rustls::client::Resumption;
use shard_quic::{EndpointSettings, Output, QuicClient};

/// Number of batches. Only the fastest counts, to exclude noise.
const BATCHES: usize = 20;

/// Handshakes in a batch.
const HANDSHAKES: u32 = 50;

fn main() {
    let signatures = signatures_per_s();
    match signatures {
        Some(signatures) => println!("openssl speed makes {signatures:.0} signatures/s"),
        None => println!("without the command openssl there is no proportion"),
    }
    let mut whole = TRUST.client.clone();
    whole.resumption = Resumption::disabled();
    let mut resumed = TRUST.client.clone();
    resumed.resumption = Resumption::in_memory_sessions(8);
    for (kind, tls) in [("whole", whole), ("resumed", resumed)] {
        let client = QuicClient::new(&tls).unwrap();
        let mut world = World::new(1, &EndpointSettings::default());
        // Obtain the first session ticket.
        handshake(&mut world, &client);
        let batch = |_| {
            (0..HANDSHAKES)
                .map(|_| handshake(&mut world, &client))
                .sum()
        };
        let least: Duration = (0..BATCHES).map(batch).min().unwrap();
        let rate = f64::from(HANDSHAKES) / least.as_secs_f64();
        let proportion = signatures.map_or(f64::NAN, |signatures| rate / signatures);
        println!("ECDSA P-256, QUIC, {kind}: {rate:.0}/s, {proportion:.2} of the signatures");
    }
}

/// Returns the server's CPU time for one handshake, including the session ticket.
fn handshake(world: &mut World, client: &QuicClient) -> Duration {
    let before = world.usage.time;
    let key = world
        .client
        .connect(client, SERVER, NAME, world.now)
        .unwrap();
    let server = world.accepted_connection();
    world.run_until(|world| {
        let done = |output: &Output| matches!(output, Output::Established { .. });
        world.client_outputs.iter().any(done)
    });
    world.run_for(Duration::from_millis(20));
    let usage = world.usage.time.saturating_sub(before);
    world.client.close(key, 0, b"", world.now);
    world.shards[0].close(server, 0, b"", world.now);
    world.run_for(Duration::from_secs(5));
    world.server_outputs.clear();
    world.client_outputs.clear();
    usage
}

/// Signatures in a second, from a line such as `+F4:3:256:25240.0:9320.0`: signatures, then verifications.
fn signatures_per_s() -> Option<f64> {
    let mut openssl = Command::new("openssl");
    let output = openssl.args(["speed", "-mr", "-seconds", "2", "ecdsap256"]);
    let report = String::from_utf8(output.output().ok()?.stdout).ok()?;
    let line = report.lines().find(|line| line.starts_with("+F"))?;
    line.split(':').nth(3)?.parse().ok()
}
