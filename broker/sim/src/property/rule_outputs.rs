//! Rules see each message once, and their output for an acknowledged message has reached the action's target or is as durable as
//! the message.
//!
//! Exception: after a restart, a message that its publisher repeats is seen again, also at QoS 2.

use std::collections::BTreeMap;

use shard_rules::{Environment, Scratch, Template};
use wire_message::Qos;

use crate::action::stored_entries;
use crate::context::SimContext;
use crate::history::{History, PublishId, publish_id_in};
use crate::rules::OUTPUT_PREFIX;
use crate::violation::{Violation, ensure};

/// How often each message is at the target or in the buffer. An entry that is in both counts once.
fn buffered(context: &SimContext) -> BTreeMap<PublishId, usize> {
    let (mut scratch, environment) = (Scratch::new([1; 32]), Environment::default());
    let template = Template::compile("${payload}");
    let template = template.expect("the template is a constant that compiles");
    let mut counts = BTreeMap::new();
    let mut count = |output: &[u8]| {
        let output = scratch
            .restore(output, &environment)
            .expect("a rule wrote it");
        if let Some(id) = publish_id_in(
            template
                .render(&output)
                .expect("the size is within the limit"),
        ) {
            *counts.entry(id).or_default() += 1;
        }
    };
    context
        .history
        .buffered
        .iter()
        .for_each(|output| count(output));
    let action = context.action.as_ref();
    for output in action.iter().flat_map(|it| it.target()) {
        count(output);
    }
    let stored = context.storage.iter();
    for (position, output) in stored.flat_map(|it| stored_entries(it.image())) {
        if !action.is_some_and(|it| it.has_reached_target(position)) {
            count(&output);
        }
    }
    counts
}

/// Checks the property if the run has rules, and returns how many messages it looked for.
pub(crate) fn check(history: &History, context: &SimContext) -> Result<u64, Violation> {
    if context.plan.settings.rules.entries().is_empty() {
        return Ok(0);
    }
    let (counts, mut required) = (buffered(context), 0);
    for (number, message) in history.published.iter().enumerate() {
        let id = PublishId(number);
        let count = counts.get(&id).copied().unwrap_or(0);
        if message.topic.starts_with('$') && !message.topic.starts_with(OUTPUT_PREFIX) {
            ensure(count == 0, "rule_outputs", || {
                format!("the filter `#` matched {message:?}")
            })?;
            continue;
        }
        let is_promised = message.qos != Qos::AtMostOnce || context.storage.is_none();
        let is_due = message.delay_s.is_none() && message.payload_bytes > 0;
        let least = usize::from(is_promised && is_due && message.is_certain());
        let most = history.copies(id)
            + history.restarts_since(message.first_sent()) * message.transmissions.len().max(1);
        ensure((least..=most).contains(&count), "rule_outputs", || {
            format!("rules saw {id:?} {count} times instead of {least} to {most}: {message:?}")
        })?;
        required += least as u64;
    }
    Ok(required)
}
