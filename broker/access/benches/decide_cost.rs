//! The cost of authorizing a publish on a shard.
//!
//! Makes the given number of decisions and prints only that number, so that `perf gate` can count
//! instructions. Half of the rules are for other topics and half for other users of the same topic.
//! The last one matches.
//!
//! ```sh
//! cargo run --release -p broker-access --example decide_cost -- --rules 1000 --decisions 20000
//! ```
#![expect(clippy::print_stdout, reason = "a program, not a library")]

use std::fmt::Write as _;
use std::hint::black_box;

use broker_access::{Policy, PolicySettings, RuleSet, Source, parse_rules};
use shard_engine::{AclAction, AclRules as _, Permission, Principal};
use wire_message::Qos;

const USAGE: &str = "`--rules N --decisions N`";

fn policy(rules: usize) -> Policy {
    let mut text = String::new();
    for number in 1..rules {
        let written = if number % 2 == 0 {
            writeln!(text, "allow all publish plant/{number}/+/state")
        } else {
            writeln!(text, "deny user u{number} publish fleet/#")
        };
        written.expect("writing to a String cannot fail");
    }
    text.push_str("allow all publish fleet/${clientid}/#\n");
    let rules = RuleSet::new(parse_rules(&text).expect("valid"));
    Policy::new(PolicySettings {
        sources: vec![Source::Rules(rules)],
        ..PolicySettings::default()
    })
}

fn main() {
    let (mut rules, mut decisions) = (10, 20_000);
    let mut arguments = std::env::args().skip(1);
    while let Some(name) = arguments.next() {
        let value = arguments.next().and_then(|value| value.parse().ok());
        let value: usize = value.expect(USAGE);
        match name.as_str() {
            "--rules" => rules = value,
            "--decisions" => decisions = value,
            _ => unreachable!("{USAGE}"),
        }
    }
    let policy = policy(rules);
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
    let allowed = (0..decisions).filter(|_| {
        let permission = black_box(&policy).permit(black_box(&principal), black_box(&action));
        permission == Permission::Allow
    });
    println!("{} decisions", allowed.count());
}
