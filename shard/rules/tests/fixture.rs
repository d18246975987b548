//! A message, and ways to run a statement on it.

use shard_rules::{Client, Environment, EvalError, Event, Message, Rule, Scratch};
use wire_message::Qos;

pub(crate) const CLIENT: Client<'static> = Client {
    id: "c1",
    username: Some("u1"),
    peer: None,
    attributes: &[],
};

pub(crate) const fn message(payload: &[u8]) -> Message<'_> {
    Message {
        id: 0xab,
        topic: "s/1/x",
        payload,
        qos: Qos::AtLeastOnce,
        retain: false,
        dup: false,
        properties: &[],
        expiry_interval_s: None,
        received_at_ms: 1000,
    }
}

pub(crate) const fn publish<'a>(message: &'a Message<'a>) -> Event<'a> {
    Event::Publish {
        client: &CLIENT,
        message,
    }
}

pub(crate) fn scratch() -> Scratch {
    Scratch::new([9; 32])
}

pub(crate) fn rule(source: &str) -> Rule {
    Rule::compile("r1", source).unwrap_or_else(|error| panic!("{source}: {error}"))
}

/// The outputs of `rule` as JSON, with spaces between them.
pub(crate) fn outputs(
    scratch: &mut Scratch,
    rule: &Rule,
    event: &Event<'_>,
    environment: &Environment<'_>,
) -> Result<String, EvalError> {
    let mut evaluation = scratch.begin(event, environment);
    let texts = evaluation.run(rule)?.map(|output| output.to_json());
    let texts = texts.collect::<Result<Vec<_>, _>>()?;
    Ok(String::from_utf8(texts.join(&b' ')).unwrap())
}

pub(crate) fn on_event(source: &str, event: &Event<'_>) -> Result<String, EvalError> {
    outputs(
        &mut scratch(),
        &rule(source),
        event,
        &Environment::default(),
    )
}

pub(crate) fn on_payload(source: &str, payload: impl AsRef<[u8]>) -> Result<String, EvalError> {
    on_event(source, &publish(&message(payload.as_ref())))
}
