//! How long one page of an admin query blocks a shard, and how long a full scan takes.
//!
//! ```sh
//! cargo bench -p shard-engine --bench inquiry_time -- --sessions 1000000
//! ```
//!
//! Each scan is repeated, to distinguish pages that are always slow from scheduling noise.

#![allow(
    missing_docs,
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "a program that measures time, not a library"
)]

#[path = "harness/bench.rs"]
mod bench;

use std::time::{Duration, Instant};

use bench::{Bench, BenchSettings};
use nix::time::{ClockId, clock_gettime};
use shard_engine::{
    AdminQuery, AdminReply, ClientFilter, ControlInput, ControlOutput, ControlRequestId, Input,
    ListCursor, Output, Outputs, PageRequest,
};
use wire_message::Qos;
use wire_mqtt::Version;

/// The broker's allocator. Others defer their cleanup, which appears as one slow page.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Repetitions of each scan.
const ROUNDS: usize = 5;

/// The time spent on one page.
#[derive(Clone, Copy)]
struct Cost {
    wall: Duration,
    cpu: Duration,
}

fn main() {
    let mut arguments = std::env::args().skip_while(|argument| argument != "--sessions");
    let sessions = arguments.nth(1).and_then(|number| number.parse().ok());
    let sessions = sessions.unwrap_or(1_000_000);
    let mut bench = Bench::new(BenchSettings {
        stored: true,
        qos: Qos::AtLeastOnce,
        ..BenchSettings::new(Version::V5, 1)
    });
    let all = ClientFilter::default;
    let named = ClientFilter {
        client_part: Some("nobody has this".into()),
        ..all()
    };
    bench.create_offline_sessions(sessions, false);
    report(&mut bench, "list, offline clients", &all());
    report(&mut bench, "search by client id, offline clients", &named);
    drop(bench);
    let mut bench = Bench::new(BenchSettings::new(Version::V5, 1));
    bench.connect_idle(sessions);
    let elsewhere = ClientFilter {
        address: Some([192, 0, 2, 1].into()),
        ..all()
    };
    report(&mut bench, "list, connected clients", &all());
    report(&mut bench, "search by client id, connected clients", &named);
    report(
        &mut bench,
        "search by address, connected clients",
        &elsewhere,
    );
}

/// Scans all matching clients several times, and prints the timings.
fn report(bench: &mut Bench, what: &str, filter: &ClientFilter) {
    let rounds: Vec<Vec<Cost>> = (0..ROUNDS).map(|_| scan(bench, filter)).collect();
    let sums = rounds
        .iter()
        .map(|pages| pages.iter().map(|page| page.wall).sum());
    let sum: Duration = sums.min().unwrap_or_default();
    let pages = rounds[0].len();
    let longest = |cost: fn(&Cost) -> Duration| rounds.iter().flatten().map(cost).max();
    let each_time = (0..pages).map(|page| {
        let costs = rounds.iter().filter_map(|round| round.get(page));
        costs.map(|cost| cost.cpu).min().unwrap_or_default()
    });
    println!(
        "{what}: {sum:.1?} in {pages} pages; slowest page: {:.0?} CPU in every round, {:.0?} CPU at most, {:.0?} wall time",
        each_time.max().unwrap_or_default(),
        longest(|cost| cost.cpu).unwrap_or_default(),
        longest(|cost| cost.wall).unwrap_or_default(),
    );
}

fn scan(bench: &mut Bench, filter: &ClientFilter) -> Vec<Cost> {
    let (mut costs, mut from) = (Vec::new(), Some(ListCursor::default()));
    while let Some(cursor) = from {
        let wanted = PageRequest {
            from: cursor,
            skip: 0,
            rows_max: usize::MAX,
            filter: filter.clone(),
        };
        let query = AdminQuery::Clients(wanted);
        let id = ControlRequestId(1);
        let input = ControlInput::Query { id, query };
        let mut out = Outputs::default();
        let (start, cpu_start) = (Instant::now(), cpu());
        let (engine, now) = bench.engine();
        engine.handle_input(Input::Control(Box::new(input)), now, &mut out);
        costs.push(Cost {
            cpu: cpu().saturating_sub(cpu_start),
            wall: start.elapsed(),
        });
        from = out.actions.into_iter().find_map(next);
    }
    costs
}

/// The CPU time of this thread.
fn cpu() -> Duration {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID);
    time.expect("every thread has this clock").into()
}

/// The cursor of the next page.
fn next(output: Output) -> Option<ListCursor> {
    let Output::Control(output) = output else {
        return None;
    };
    let ControlOutput::Reply { reply, .. } = *output else {
        return None;
    };
    let AdminReply::Clients(page) = reply else {
        return None;
    };
    page.next
}
