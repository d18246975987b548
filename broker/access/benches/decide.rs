//! Decision time by number of rules: `cargo bench -p broker-access --bench decide`.
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark reads the clock and prints"
)]

use std::fmt::Write as _;
use std::hint::black_box;
use std::time::Instant;

use broker_access::{Effect, RuleSet, parse_rules};
use shard_engine::{AclAction, Principal};
use wire_message::Qos;

const ROUNDS: u32 = 51;
const DECISIONS: u32 = 1_000;

/// Builds rules typical of a device fleet. Only the last one matches.
fn rules(count: usize, kind: &str) -> RuleSet {
    let mut text = String::new();
    for number in 1..count {
        let written = match kind {
            "topics" => writeln!(text, "allow all publish plant/{number}/+/state"),
            "users" => writeln!(text, "allow user u{number} publish,subscribe fleet/#"),
            _ => writeln!(
                text,
                "deny from 10.{}.{}.0/24 publish fleet/#",
                number / 250,
                number % 250
            ),
        };
        written.expect("writing to a String cannot fail");
    }
    text.push_str("allow all publish fleet/${clientid}/#\n");
    RuleSet::new(parse_rules(&text).expect("valid"))
}

/// Median nanoseconds per decision.
fn measure(rules: &RuleSet, principal: &Principal<'_>, action: &AclAction<'_>) -> f64 {
    let mut rounds: Vec<f64> = (0..ROUNDS)
        .map(|_| {
            let start = Instant::now();
            for _ in 0..DECISIONS {
                let decided = black_box(rules).decide(black_box(principal), black_box(action));
                assert_eq!(decided.map(|(_, effect)| effect), Some(Effect::Allow));
            }
            start.elapsed().as_secs_f64() * 1e9 / f64::from(DECISIONS)
        })
        .collect();
    rounds.sort_by(f64::total_cmp);
    rounds[rounds.len() / 2]
}

fn main() {
    let principal = Principal {
        client: "device-4711",
        username: Some("u-4711"),
        is_user: true,
        address: [192, 0, 2, 7].into(),
        listener: "tcp:default",
        zone: "",
        grant: None,
    };
    let action = AclAction::Publish {
        topic: "fleet/device-4711/engine/temperature",
        qos: Qos::AtMostOnce,
        retain: false,
    };
    println!("rules   for topics   for users   for networks, all on one topic");
    for count in [10, 100, 1_000, 10_000] {
        let times = ["topics", "users", "networks"]
            .map(|kind| measure(&rules(count, kind), &principal, &action));
        let [topics, users, networks] = times;
        println!("{count:>5} {topics:>9.0} ns {users:>8.0} ns {networks:>9.0} ns");
    }
}
