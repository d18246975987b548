//! Any statement and template on any payload.

use serde::de::IgnoredAny;
use shard_rules::{
    Budget, Client, Environment, EvalError, Event, Message, Rule, Scratch, Template,
};
use wire_message::Qos;

/// Takes a statement, a template and a payload with a zero byte between them.
///
/// Each output is valid JSON, and the result does not depend on what ran before.
pub fn evaluate(bytes: &[u8]) {
    let mut parts = bytes.splitn(3, |&byte| byte == 0);
    let mut next = || parts.next().unwrap_or_default();
    let rule = Rule::compile("fuzz", &String::from_utf8_lossy(next()));
    let template = Template::compile(&String::from_utf8_lossy(next()));
    let (Ok(rule), Ok(template)) = (rule, template) else {
        return;
    };
    let payload = next();
    let alone = run(None, &rule, &template, payload);
    let other = Rule::compile("other", "SELECT payload.a.b, [1..99] FROM t");
    let other = other.expect("the statement is valid");
    assert_eq!(alone, run(Some(&other), &rule, &template, payload));
}

fn run(
    before: Option<&Rule>,
    rule: &Rule,
    template: &Template,
    payload: &[u8],
) -> Result<Vec<Vec<u8>>, EvalError> {
    let event = Event::Publish {
        client: &Client::default(),
        message: &Message {
            id: 1,
            topic: "t/a",
            payload,
            qos: Qos::AtLeastOnce,
            retain: false,
            dup: false,
            properties: payload,
            expiry_interval_s: None,
            received_at_ms: 0,
        },
    };
    let (environment, mut scratch) = (Environment::default(), Scratch::new([1; 32]));
    scratch.set_budget(Budget {
        steps: 50_000,
        bytes: 1 << 20,
    });
    let mut evaluation = scratch.begin(&event, &environment);
    if let Some(before) = before {
        drop(evaluation.run(before));
    }
    let mut rendered = Vec::new();
    for output in evaluation.run(rule)? {
        let json = output.to_json()?;
        let text = str::from_utf8(json).expect("an output is UTF-8");
        serde_json::from_str::<IgnoredAny>(text).expect("an output is JSON");
        rendered.push([json, template.render(&output)?].concat());
    }
    Ok(rendered)
}
