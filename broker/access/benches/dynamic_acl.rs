//! Update time, decision time and memory per rule of the dynamic ACL:
//! `cargo bench -p broker-access --bench dynamic_acl`.
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a benchmark reads the clock and prints"
)]

use std::hint::black_box;
use std::time::{Duration, Instant};

use broker_access::{DynamicAcl, DynamicRule, RuleScope, parse_rules};
use shard_engine::{AclAction, Principal};
use wire_message::Qos;

const ROUNDS: u32 = 1000;

fn rules(lines: &str) -> Vec<DynamicRule> {
    let rules = parse_rules(lines).expect("valid");
    let lists = rules
        .iter()
        .flat_map(|rule| DynamicRule::of(rule).expect("valid"));
    lists.flat_map(|(_, _, rules)| rules).collect()
}

fn name(number: u32) -> Box<str> {
    format!("device-{number}").into()
}

/// The median duration of `run`.
fn median(mut run: impl FnMut(u32)) -> Duration {
    let mut spent: Vec<_> = (0..ROUNDS)
        .map(|round| {
            let start = Instant::now();
            run(round);
            start.elapsed()
        })
        .collect();
    spent.sort_unstable();
    spent[spent.len() / 2]
}

fn main() {
    let list = rules(
        "allow all publish fleet/${clientid}/#\nallow all subscribe orders/${clientid}\ndeny all subscribe fleet/#",
    );
    let action = AclAction::Publish {
        topic: "fleet/device-7/engine/temperature",
        qos: Qos::AtMostOnce,
        retain: false,
    };
    let principal = Principal {
        client: "device-7",
        username: Some("u-7"),
        is_user: true,
        address: [192, 0, 2, 7].into(),
        listener: "tcp:default",
        zone: "",
        grant: None,
    };
    println!("clients with 3 rules   bytes of a rule   a change   a decision");
    for count in [1_000, 10_000, 100_000] {
        let mut acl = DynamicAcl::default();
        let taken = allocation_counter::measure(|| {
            let lists = (0..count).map(|number| (RuleScope::Client, name(number), list.clone()));
            acl = acl.changed(lists).expect("within the limits");
        });
        let bytes = taken.bytes_current / i64::from(3 * count);
        let change = median(|round| {
            let changed = (RuleScope::Client, name(round * 7 % count), list.clone());
            acl = acl.changed([changed]).expect("within the limits");
        });
        let decisions = median(|_| {
            for _ in 0..1000 {
                assert!(
                    black_box(&acl)
                        .decide(black_box(&principal), black_box(&action))
                        .is_some()
                );
            }
        });
        println!(
            "{count:>20} {bytes:>17} {change:>10.1?} {:>9} ns",
            decisions.as_nanos() / 1000
        );
    }
}
