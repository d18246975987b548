//! The generator's memory per idle connection.

use std::time::Duration;
use std::{fs, thread};

use super::harness::{Program, Server};
use super::server;

/// Bytes that a connection may cost.
const BYTES_MAX: u64 = 600;

/// Enough memory samples to span eight reporting intervals.
const SAMPLES: usize = 40;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// Anonymous resident memory. File-backed RSS varies between runs.
fn anonymous_bytes(program: &Program) -> u64 {
    let rollup = fs::read_to_string(format!("/proc/{}/smaps_rollup", program.pid())).unwrap();
    let line = rollup
        .lines()
        .find_map(|line| line.strip_prefix("Anonymous:"))
        .unwrap();
    let kilobytes: u64 = line.split_whitespace().next().unwrap().parse().unwrap();
    kilobytes * 1024
}

/// The program's memory while it holds this many connections.
///
/// Each reporting interval allocates 2 MiB of histograms, and the allocator returns them to the
/// kernel in every other interval. The upper quartile is the higher of those two levels.
fn steady_state_bytes(server: &Server, connections: u64) -> u64 {
    let arguments = format!("idle -c {connections} -R 0 --hold 60s");
    let (program, _) = Program::start_until("hold", &arguments, server.address());
    let mut samples = [(); SAMPLES].map(|()| {
        thread::sleep(SAMPLE_INTERVAL);
        anonymous_bytes(&program)
    });
    samples.sort_unstable();
    samples[SAMPLES * 3 / 4]
}

#[test]
#[ignore = "needs the skein binary in SKEIN_BIN, and 14,000 open files"]
fn an_idle_connection_costs_at_most_600_bytes() {
    let server = server();
    let (few, many) = (2_000, 12_000);
    let small = steady_state_bytes(&server, few);
    let large = steady_state_bytes(&server, many);
    let each = large.saturating_sub(small) / (many - few);
    println!("{each} bytes per idle connection");
    assert!(each <= BYTES_MAX, "{each} bytes per connection");
}
