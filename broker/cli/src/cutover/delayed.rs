//! Copies EMQX's delayed messages, and finds those that its API does not return.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Report, message, rows, text, unix_ms};
use crate::broker::{Broker, CliError, encoded};
use crate::emqx::Emqx;

const PATH: &str = "/mqtt/delayed/messages";

/// How far the due time of a copy may differ, since it is given in seconds.
const TOLERANCE_MS: u64 = 2000;

/// What EMQX returns in place of a payload above 2,048 bytes.
const TOO_LARGE: &str = "PAYLOAD_TOO_LARGE";

const UNREADABLE: &str = "Delayed messages that EMQX's API does not return, such as those above 2,048 bytes; \
    wait until they are due, or publish them again in Skein and delete them in EMQX";

/// Announces what `finish` could not copy now. It is no reason to stop: what becomes due crosses the bridge.
pub(super) fn warn(emqx: &Emqx, report: &mut Report<'_>) -> Result<(), CliError> {
    match read_each(emqx, report, |_, _| Ok(()))?.len() {
        0 => Ok(()),
        count => report.progress(format!("warning: {UNREADABLE}. `verify` lists all {count}")),
    }
}

/// Reports what [`copy`] could not read.
pub(super) fn check(emqx: &Emqx, report: &mut Report<'_>) -> Result<(), CliError> {
    for subject in read_each(emqx, report, |_, _| Ok(()))? {
        report.problem(UNREADABLE, subject);
    }
    Ok(())
}

/// Copies those that an earlier attempt has not copied.
pub(super) fn copy(emqx: &Emqx, skein: &Broker, report: &mut Report<'_>) -> Result<(), CliError> {
    let content = |row: &Value| (row["topic"].to_string(), row["payload"].to_string());
    let mut present = BTreeMap::<_, Vec<_>>::new();
    for row in rows(skein, PATH, &[("payload", "true")])? {
        present.entry(content(&row)).or_default().push(due_ms(&row));
    }
    let unreadable = read_each(emqx, report, |row, report| {
        let (topic, second) = (text(&row["topic"]), due_ms(row).div_ceil(1000));
        let times = present.entry(content(row)).or_default();
        let near = times
            .iter()
            .enumerate()
            .filter(|(_, it)| it.abs_diff(second * 1000) < TOLERANCE_MS);
        if let Some((index, _)) = near.max_by_key(|(_, time)| **time) {
            times.swap_remove(index);
            return Ok(());
        }
        let mut body = message(row);
        body["topic"] = json!(format!("$delayed/{second}/{topic}"));
        match skein.request("POST", "/api/v5/publish", &body.to_string()) {
            Ok(_) => {}
            Err(CliError::Refused(why)) => report.problem(
                "Delayed messages that were not copied",
                format!("{topic}: {why}"),
            ),
            Err(other) => return Err(other),
        }
        Ok(())
    })?;
    for subject in unreadable {
        report.problem(UNREADABLE, subject);
    }
    Ok(())
}

/// Calls `each` for every message with its payload, and describes the others.
fn read_each(
    emqx: &Emqx,
    report: &mut Report<'_>,
    mut each: impl FnMut(&Value, &mut Report<'_>) -> Result<(), CliError>,
) -> Result<Vec<String>, CliError> {
    let mut waiting = emqx.list(PATH, &["msgid"])?;
    // The earliest come last: if EMQX publishes them meanwhile, they cross the bridge instead.
    // Within a second, the order stays.
    waiting.sort_by_key(|row| (core::cmp::Reverse(due_ms(row).div_ceil(1000)), due_ms(row)));
    report.count("delayed_messages", waiting.len());
    let (mut unreadable, mut missing) = (Vec::new(), BTreeSet::new());
    for (index, row) in waiting.iter().enumerate() {
        if index % 1000 == 0 {
            report.progress(format!(
                "Reading delayed messages: {index} of {}",
                waiting.len()
            ))?;
        }
        let [node, id] = ["node", "msgid"].map(|field| encoded(text(&row[field])));
        match emqx.find(&format!("{PATH}/{node}/{id}"))? {
            Some(row) if row["payload"].as_str().is_some_and(|it| it != TOO_LARGE) => {
                each(&row, report)?;
            }
            Some(_) => unreadable.push(describe(row)),
            None => _ = missing.insert(row["msgid"].to_string()),
        }
    }
    if !missing.is_empty() {
        // Only those that have also left the list were published or deleted.
        let mut listed = emqx.list(PATH, &["msgid"])?;
        listed.retain(|row| missing.contains(&row["msgid"].to_string()));
        unreadable.extend(listed.iter().map(describe));
    }
    Ok(unreadable)
}

fn describe(row: &Value) -> String {
    format!("{} at {}", text(&row["topic"]), text(&row["expected_at"]))
}

fn due_ms(row: &Value) -> u64 {
    unix_ms(&row["expected_at"]).unwrap_or_default()
}
