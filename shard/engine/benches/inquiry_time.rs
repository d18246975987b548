//! How long one inquiry of an operator keeps a shard, and how long it takes to look at everybody.
//!
//! ```sh
//! cargo bench -p shard-engine --bench inquiry_time -- --sessions 1000000
//! ```
//!
//! Everything is asked several times. A part that takes long each time is the engine's doing; one that does only once, and
//! had the processor for less than that, waited for something else on this machine.

#![allow(
    missing_docs,
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "a program that measures time, not a library"
)]

#[path = "publish_cost/lane.rs"]
mod lane;

use std::time::{Duration, Instant};

use lane::{Lane, LaneSettings};
use nix::time::{ClockId, clock_gettime};
use shard_engine::{
    AdminQuery, AdminReply, ClientFilter, ControlInput, ControlOutput, ControlRequestId, Input,
    ListCursor, Output, Outputs, PageRequest,
};
use wire_message::Qos;
use wire_mqtt::Version;

/// That of the broker: others tidy up when they feel like it, which shows as one long part.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How often everything is asked.
const ROUNDS: usize = 5;

/// What a part took.
#[derive(Clone, Copy)]
struct Cost {
    wall: Duration,
    cpu: Duration,
}

fn main() {
    let mut arguments = std::env::args().skip_while(|argument| argument != "--sessions");
    let sessions = arguments.nth(1).and_then(|number| number.parse().ok());
    let sessions = sessions.unwrap_or(1_000_000);
    let mut lane = Lane::new(LaneSettings {
        stored: true,
        qos: Qos::AtLeastOnce,
        ..LaneSettings::new(Version::V5, 1)
    });
    let all = ClientFilter::default;
    let named = ClientFilter {
        client_part: Some("nobody has this".into()),
        ..all()
    };
    lane.leave_dormant(sessions, false);
    report(&mut lane, "list, clients away", &all());
    report(&mut lane, "search by client id, clients away", &named);
    drop(lane);
    let mut lane = Lane::new(LaneSettings::new(Version::V5, 1));
    lane.gather_crowd(sessions);
    let elsewhere = ClientFilter {
        address: Some([192, 0, 2, 1].into()),
        ..all()
    };
    report(&mut lane, "list, clients there", &all());
    report(&mut lane, "search by client id, clients there", &named);
    report(&mut lane, "search by address, clients there", &elsewhere);
}

/// Asks for everybody who fits, in parts, several times, and says what that took.
fn report(lane: &mut Lane, what: &str, filter: &ClientFilter) {
    let rounds: Vec<Vec<Cost>> = (0..ROUNDS).map(|_| ask_all(lane, filter)).collect();
    let sums = rounds
        .iter()
        .map(|parts| parts.iter().map(|part| part.wall).sum());
    let sum: Duration = sums.min().unwrap_or_default();
    let parts = rounds[0].len();
    let longest = |cost: fn(&Cost) -> Duration| rounds.iter().flatten().map(cost).max();
    let each_time = (0..parts).map(|part| {
        let costs = rounds.iter().filter_map(|round| round.get(part));
        costs.map(|cost| cost.cpu).min().unwrap_or_default()
    });
    println!(
        "{what}: {sum:.1?} in {parts} parts; the longest had the processor for {:.0?} each time, {:.0?} once, and took {:.0?}",
        each_time.max().unwrap_or_default(),
        longest(|cost| cost.cpu).unwrap_or_default(),
        longest(|cost| cost.wall).unwrap_or_default(),
    );
}

fn ask_all(lane: &mut Lane, filter: &ClientFilter) -> Vec<Cost> {
    let (mut costs, mut from) = (Vec::new(), Some(ListCursor::default()));
    while let Some(place) = from {
        let wanted = PageRequest {
            from: place,
            skip: 0,
            rows_max: usize::MAX,
            filter: filter.clone(),
        };
        let inquiry = AdminQuery::Clients(wanted);
        let question = ControlRequestId(1);
        let input = ControlInput::Query {
            id: question,
            query: inquiry,
        };
        let mut out = Outputs::default();
        let (start, cpu_start) = (Instant::now(), cpu());
        let (engine, now) = lane.engine();
        engine.handle_input(Input::Control(Box::new(input)), now, &mut out);
        costs.push(Cost {
            cpu: cpu().saturating_sub(cpu_start),
            wall: start.elapsed(),
        });
        from = out.actions.into_iter().find_map(next);
    }
    costs
}

/// Time that this thread has had of the processor.
fn cpu() -> Duration {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID);
    time.expect("every thread has this clock").into()
}

/// Where the list goes on.
fn next(output: Output) -> Option<ListCursor> {
    let Output::Control(output) = output else {
        return None;
    };
    let ControlOutput::Reply { reply: finding, .. } = *output else {
        return None;
    };
    let AdminReply::Clients(part) = finding else {
        return None;
    };
    part.next
}
