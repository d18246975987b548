//! Builds and drives one kind in a test, without the runtime.

use bytes::Bytes;
use serde_json::{Value, json};
use shard_rules::{Environment, Event, EventKind, Output, Rule, Scratch};

use crate::contract::{Action, Connector};
use crate::setting::parse;
use crate::{Entry, Error};

/// The connector with these settings.
pub(crate) fn connector<C: Connector>(settings: &Value) -> Result<C, Error> {
    C::new(parse(settings)?)
}

/// The action with these connector settings and parameters.
pub(crate) fn action<A: Action>(settings: &Value, parameters: &Value) -> Result<A, Error> {
    A::new(parse(parameters)?, &connector(settings)?)
}

/// Renders an output whose fields are the members of the object `fields`.
pub(crate) fn render<A: Action>(action: &A, fields: &Value) -> Result<A::Item, String> {
    let entry = Entry {
        position: 1,
        sequence: 1,
        key: 0,
        created_ms: 1_704_067_200_000,
        rule: "test".into(),
        output: Bytes::new(),
    };
    with_output(fields, |output| action.render(output, &entry))
}

/// Calls `then` with an output whose fields are the members of the object `fields`.
pub(crate) fn with_output<T>(fields: &Value, then: impl FnOnce(&Output<'_>) -> T) -> T {
    let keys = fields.as_object().unwrap().keys();
    let list: Vec<_> = keys
        .map(|key| format!(r#"payload."{key}" AS "{key}""#))
        .collect();
    with_selected(&list.join(", "), fields, then)
}

/// Calls `then` with an output whose only field, `raw`, is not UTF-8.
pub(crate) fn with_binary<T>(then: impl FnOnce(&Output<'_>) -> T) -> T {
    with_selected("hexstr2bin('FF01') AS raw", &json!({}), then)
}

fn with_selected<T>(list: &str, payload: &Value, then: impl FnOnce(&Output<'_>) -> T) -> T {
    let rule = Rule::compile("test", &format!(r#"SELECT {list} FROM "t""#)).unwrap();
    let columns = json!({"payload": payload.to_string()}).to_string();
    let event = Event::Simulated {
        kind: EventKind::Publish,
        columns: columns.as_bytes(),
    };
    let (environment, mut scratch) = (Environment::default(), Scratch::new([0; 32]));
    let mut evaluation = scratch.begin(&event, &environment);
    then(&evaluation.run(&rule).unwrap().next().unwrap())
}
