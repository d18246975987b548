//! Compares and copies retained messages while both brokers change them.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use wire_mqtt::Publish;

use super::{Cutover, Report, items, message, rows, text, unix_ms};
use crate::broker::{Broker, CliError, encoded, parse_response};
use crate::emqx::Emqx;

const PATH: &str = "/mqtt/retainer/messages";

/// Rounds of copying. Full: what still differs is reported.
const ROUNDS_MAX: usize = 3;

/// Bytes of one import request. Full: the next request begins.
const BATCH_BYTES: usize = 256 << 10;

/// Retained messages of the old broker, which are held in memory. Full: the step fails.
const MESSAGES_MAX: usize = 5_000_000;

/// Rows per page of EMQX's list, the most that it allows. Full: the next page is requested.
const PAGE_ROWS: usize = 10_000;

type ByTopic<T> = BTreeMap<String, T>;

/// A topic's message in each broker. The old one has no payload if it could not be read.
struct Difference {
    old: Option<Value>,
    new: Option<Value>,
}

pub(super) fn compare(cutover: &Cutover, report: &mut Report<'_>) -> Result<(), CliError> {
    let found = differences(cutover, report)?;
    report_lasting(cutover, &found, report)
}

pub(super) fn copy(cutover: &Cutover, report: &mut Report<'_>) -> Result<(), CliError> {
    let mut copied = BTreeSet::new();
    let mut found = differences(cutover, report)?;
    for _ in 0..ROUNDS_MAX {
        let (mut missing, mut count) = (Vec::new(), 0);
        for (topic, Difference { old, new }) in &found {
            let change = match (old, new) {
                (Some(old), _) if old["payload"].is_null() => continue,
                (Some(old), None) => old.clone(),
                (Some(old), Some(new)) if is_outdated(cutover, topic, new)? => old.clone(),
                // Its deletion crossed the bridge before the copy was stored. Only an API shows
                // for certain that a message is absent.
                (None, Some(_)) if copied.contains(topic) && cutover.emqx.is_some() => {
                    json!({"topic": topic, "payload": ""})
                }
                _ => continue,
            };
            match new {
                Some(new) => replace(&cutover.skein, new, change, report)?,
                None => missing.push(change),
            }
            copied.insert(topic.clone());
            count += 1;
        }
        if count == 0 {
            break;
        }
        report.progress(format!("Copying retained messages: {count}"))?;
        import(&cutover.skein, &missing, false, report)?;
        found = differences(cutover, report)?;
    }
    report_lasting(cutover, &found, report)
}

/// Reports the differences that a second comparison confirms. The others were in transit.
fn report_lasting(
    cutover: &Cutover,
    first: &ByTopic<Difference>,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    if first.is_empty() {
        return Ok(());
    }
    for (topic, Difference { old, new }) in differences(cutover, report)? {
        let description = match (&old, &new) {
            (Some(old), _) if old["payload"].is_null() => {
                "Retained messages that EMQX lists, but neither delivers nor returns, as its API does above 1 MB"
            }
            (_, None) => "Retained messages that Skein lacks; `start` copies them",
            (None, _) => {
                "Retained messages that only Skein has; publish them again, or use `skein retained forget`"
            }
            _ => {
                "Retained messages that differ; publish them again, or use `skein retained forget` and `start`"
            }
        };
        if first.get(&topic).is_some_and(|it| it.new == new) {
            report.problem(description, topic);
        }
    }
    Ok(())
}

/// Leaves out the topics that change in Skein meanwhile, since the bridge carries those.
fn differences(
    cutover: &Cutover,
    report: &mut Report<'_>,
) -> Result<ByTopic<Difference>, CliError> {
    report.progress("Comparing retained messages")?;
    let before = read_new(&cutover.skein)?;
    cutover.bridge.flush()?;
    let old = read_old(cutover, report)?;
    let new = read_new(&cutover.skein)?;
    report.count("retained_messages", old.len());
    let mut found = ByTopic::new();
    for topic in old.keys().chain(new.keys()) {
        let (old, new) = (old.get(topic), new.get(topic));
        if before.get(topic) == new && old.map(|it| &it["payload"]) != new.map(|it| &it["payload"])
        {
            found.insert(
                topic.clone(),
                Difference {
                    old: old.cloned(),
                    new: new.cloned(),
                },
            );
        }
    }
    Ok(found)
}

fn read_new(skein: &Broker) -> Result<ByTopic<Value>, CliError> {
    let rows = rows(skein, PATH, &[("payload", "true")])?.into_iter();
    Ok(rows
        .map(|row| (text(&row["topic"]).to_owned(), row))
        .collect())
}

fn read_old(cutover: &Cutover, report: &mut Report<'_>) -> Result<ByTopic<Value>, CliError> {
    // EMQX's rate limit sends one batch a second.
    let pause = Duration::from_millis(if cutover.emqx.is_some() { 1200 } else { 200 });
    let count_before = cutover.emqx.as_ref().map(count).transpose()?.flatten();
    let mut all = ByTopic::new();
    cutover.listener.read_retained(pause, |publish| {
        let message = from_packet(publish);
        all.insert(text(&message["topic"]).to_owned(), message);
        if all.len() % 10_000 == 0 {
            _ = report.progress(format!("Reading retained messages: {}", all.len()));
        }
        if all.len() > MESSAGES_MAX {
            return Err(io::Error::other(format!(
                "more than {MESSAGES_MAX} retained messages"
            )));
        }
        Ok(())
    })?;
    if let Some(emqx) = &cutover.emqx {
        // EMQX sorts all messages for each page, so it lists them only if some may be missing.
        // With a single count, a message that is added or deleted meanwhile could hide a missing one.
        let is_delivered = |count: Option<usize>| count.is_some_and(|it| it <= all.len());
        if !(is_delivered(count_before) && is_delivered(count(emqx)?)) {
            add_undelivered(emqx, &mut all, report)?;
        }
    }
    Ok(all)
}

/// At least the number of EMQX's messages that match `#`, if EMQX counts them.
fn count(emqx: &Emqx) -> Result<Option<usize>, CliError> {
    let all = emqx.read(&format!("{PATH}?page=1&limit=1"))?["meta"]["count"].as_u64();
    // EMQX retains a few of its own for each node.
    let own = emqx.read(&format!(
        "{PATH}?page=1&limit=1000&topic={}",
        encoded("$SYS/#")
    ))?;
    let own = items(&own["data"]).iter();
    let own = own.filter(|row| text(&row["topic"]).starts_with('$'));
    Ok(all.and_then(|all| usize::try_from(all).ok()?.checked_sub(own.count())))
}

/// Fetches what EMQX lists but has not delivered, as when the subscriber's queue was full.
fn add_undelivered(
    emqx: &Emqx,
    all: &mut ByTopic<Value>,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    let mut listed = emqx.list_in_pages(PATH, &["topic"], PAGE_ROWS)?;
    listed.retain(|row| {
        !text(&row["topic"]).starts_with('$') && !all.contains_key(text(&row["topic"]))
    });
    for (index, row) in listed.iter().enumerate() {
        if index % 1000 == 0 {
            report.progress(format!(
                "Reading new or undelivered retained messages through the API: {index} of {}",
                listed.len()
            ))?;
        }
        let topic = text(&row["topic"]);
        // One that was deleted meanwhile is absent from the next comparison.
        let found = emqx.find(&message_path(topic))?;
        all.insert(topic.to_owned(), message(found.as_ref().unwrap_or(row)));
    }
    Ok(())
}

fn from_packet(publish: &Publish<'_>) -> Value {
    let properties = &publish.properties;
    let pairs = properties.user_properties.iter();
    let pairs: Vec<_> = pairs
        .map(|(key, value)| json!({"key": key, "value": value}))
        .collect();
    let mut message = json!({
        "topic": publish.topic.as_ref().map(|it| it.as_str()),
        "qos": publish.qos.bits(),
        "payload": STANDARD.encode(publish.payload),
        "payload_encoding": "base64",
    });
    for (name, value) in [
        ("content_type", json!(properties.content_type)),
        (
            "correlation_data",
            json!(properties.correlation_data.map(|it| STANDARD.encode(it))),
        ),
        (
            "correlation_data_encoding",
            json!(properties.correlation_data.map(|_| "base64")),
        ),
        (
            "message_expiry_interval",
            json!(properties.expiry_interval_s),
        ),
        (
            "payload_format_indicator",
            json!(properties.payload_format.map(|it| it as u8)),
        ),
        (
            "response_topic",
            json!(properties.response_topic.as_ref().map(|it| it.as_str())),
        ),
        (
            "user_properties",
            json!(Some(pairs).filter(|it| !it.is_empty())),
        ),
    ] {
        if !value.is_null() {
            message["properties"][name] = value;
        }
    }
    message
}

fn message_path(topic: &str) -> String {
    format!("/mqtt/retainer/message/{}", encoded(topic))
}

/// Whether the old broker's message is known to be later than Skein's, whose time is in seconds.
fn is_outdated(cutover: &Cutover, topic: &str, new: &Value) -> Result<bool, CliError> {
    let Some(emqx) = &cutover.emqx else {
        return Ok(false);
    };
    let old = emqx.find(&message_path(topic))?.unwrap_or_default();
    let seconds = |row: &Value| unix_ms(&row["publish_at"]).map(|it| it / 1000);
    Ok(seconds(&old) > seconds(new))
}

/// Stores `message` if Skein still has `expected`. If a value arrives between the two requests, the
/// next comparison finds the difference.
fn replace(
    skein: &Broker,
    expected: &Value,
    message: Value,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    let present = rows(
        skein,
        PATH,
        &[("payload", "true"), ("topic", text(&expected["topic"]))],
    )?;
    if present.first() != Some(expected) {
        return Ok(());
    }
    import(skein, &[message], true, report)
}

fn import(
    skein: &Broker,
    messages: &[Value],
    overwrite: bool,
    report: &mut Report<'_>,
) -> Result<(), CliError> {
    let path = format!("/api/v5/mqtt/retainer/import?overwrite={overwrite}");
    let mut messages = messages.iter().map(ToString::to_string);
    while let Some(mut batch) = messages.next() {
        while batch.len() < BATCH_BYTES
            && let Some(message) = messages.next()
        {
            batch.extend([",", &message]);
        }
        let result = parse_response(&skein.request("POST", &path, &format!("[{batch}]"))?)?;
        if let Some(first) = items(&result["failed"]).first() {
            // The next comparison lists them all.
            report.progress(format!(
                "warning: Skein refuses {}: {}",
                first["topic"],
                text(&first["reason"])
            ))?;
        }
    }
    Ok(())
}
