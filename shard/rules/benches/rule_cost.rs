//! What a rule costs per message, to be counted from outside, as `perf gate` does.
//!
//! Evaluates messages with 250 bytes of JSON as often as it is told, and prints how many gave the
//! expected number of outputs.
//!
//! `cargo run --release -p shard-rules --example rule_cost -- WHAT COUNT`, where `WHAT` is
//!
//! | | |
//! | --- | --- |
//! | `reject`, `pass` | one rule whose condition does not hold, or holds |
//! | `ten` | ten rules on the same message, of which none passes |
//! | `republish` | one rule that passes, and the message that its action makes |
#![expect(clippy::print_stdout, reason = "a program, not a library")]

use std::hint::black_box;

use shard_rules::{
    Client, Environment, Event, Message, Republish, RepublishSettings, Rule, Scratch,
};
use wire_message::Qos;

const STATEMENT: &str = r#"SELECT payload.temp AS t, clientid FROM "s/+" WHERE payload.temp > 40"#;

/// Messages before those that count, so that the buffers have grown.
const WARM_UP: usize = 10;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let what = arguments.next().unwrap_or_else(|| "reject".to_owned());
    let count = arguments.next().and_then(|text| text.parse().ok());
    let count: usize = count.unwrap_or(1_000);
    let (rules, passes) = match what.as_str() {
        "reject" => (1, false),
        "ten" => (10, false),
        "pass" | "republish" => (1, true),
        _ => unreachable!("the head of this file says what there is"),
    };
    let compile = |_| Rule::compile("hot", STATEMENT).expect("the statement is valid");
    let rules: Vec<Rule> = (0..rules).map(compile).collect();
    let settings = RepublishSettings {
        topic: "hot/${clientid}",
        payload: "${.}",
        ..RepublishSettings::default()
    };
    let action = Republish::compile(&settings).expect("the settings are valid");
    let action = (what == "republish").then_some(&action);
    let payload = payload(if passes { "41.5" } else { "21.5" });
    let mut scratch = Scratch::new([1; 32]);
    let mut is_right = || {
        let outputs = evaluate(&mut scratch, &rules, action, black_box(payload.as_bytes()));
        outputs == usize::from(passes)
    };
    assert!((0..WARM_UP).all(|_| is_right()));
    println!("{} messages", (0..count).filter(|_| is_right()).count());
}

/// 250 bytes, with the wanted member at the end.
fn payload(temperature: &str) -> String {
    let others = concat!(
        r#""device":"sensor-004711","site":"plant-north/hall-2","firmware":"2.4.1","#,
        r#""ts":1704067200000,"seq":184467,"battery":87,"rssi":-71,"humidity":48.25,"#,
        r#""pressure":1013.2,"position":{"lat":52.520008,"lon":13.404954},"#,
        r#""status":"ok","alarms":[1,7]"#,
    );
    let payload = format!(r#"{{{others},"temp":{temperature}}}"#);
    assert_eq!(payload.len(), 250);
    payload
}

/// Does for one message what a shard does, and returns the number of outputs.
fn evaluate(
    scratch: &mut Scratch,
    rules: &[Rule],
    action: Option<&Republish>,
    payload: &[u8],
) -> usize {
    let event = Event::Publish {
        client: &Client {
            id: "sensor-004711",
            ..Client::default()
        },
        message: &Message {
            id: 1,
            topic: "s/4711",
            payload,
            qos: Qos::AtMostOnce,
            retain: false,
            dup: false,
            properties: &[],
            expiry_interval_s: None,
            received_at_ms: 0,
        },
    };
    let environment = Environment::default();
    let mut evaluation = scratch.begin(black_box(&event), &environment);
    let mut count = 0;
    for rule in rules {
        for output in evaluation.run(rule).expect("the payload is JSON") {
            let is_sent = action.is_none_or(|action| black_box(action.render(&output)).is_ok());
            count += usize::from(is_sent);
        }
    }
    count
}
