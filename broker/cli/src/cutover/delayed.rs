//! Copies EMQX's delayed messages.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Report, message, rows, text, unix_ms};
use crate::broker::{Broker, CliError, encoded};
use crate::emqx::Emqx;

const PATH: &str = "/mqtt/delayed/messages";

/// How far the due time of a copy may differ, since it is given in seconds.
const TOLERANCE_MS: u64 = 2000;

pub(super) fn list(emqx: &Emqx) -> Result<Vec<Value>, CliError> {
    Ok(emqx.list(PATH, &["msgid"])?)
}

/// Copies those that an earlier attempt has not copied.
pub(super) fn copy(emqx: &Emqx, skein: &Broker, report: &mut Report<'_>) -> Result<(), CliError> {
    let content = |row: &Value| (row["topic"].to_string(), row["payload"].to_string());
    let due_ms = |row: &Value| unix_ms(&row["expected_at"]).unwrap_or_default();
    let mut present = BTreeMap::<_, Vec<_>>::new();
    for row in rows(skein, PATH, &[("payload", "true")])? {
        present.entry(content(&row)).or_default().push(due_ms(&row));
    }
    let mut waiting = list(emqx)?;
    // The earliest come last: if EMQX publishes them meanwhile, they cross the bridge instead.
    // Within a second, the order stays.
    waiting.sort_by_key(|row| (core::cmp::Reverse(due_ms(row).div_ceil(1000)), due_ms(row)));
    report.count("delayed_messages", waiting.len());
    for (index, row) in waiting.iter().enumerate() {
        if index % 1000 == 0 {
            report.progress(format!(
                "Copying delayed messages: {index} of {}",
                waiting.len()
            ))?;
        }
        let [node, id] = ["node", "msgid"].map(|field| encoded(text(&row[field])));
        let Some(row) = emqx.find(&format!("{PATH}/{node}/{id}"))? else {
            continue;
        };
        let (topic, second) = (text(&row["topic"]), due_ms(&row).div_ceil(1000));
        let times = present.entry(content(&row)).or_default();
        let near = times
            .iter()
            .enumerate()
            .filter(|(_, it)| it.abs_diff(second * 1000) < TOLERANCE_MS);
        if let Some((index, _)) = near.max_by_key(|(_, time)| **time) {
            times.swap_remove(index);
            continue;
        }
        let mut body = message(&row);
        body["topic"] = json!(format!("$delayed/{second}/{topic}"));
        match skein.request("POST", "/api/v5/publish", &body.to_string()) {
            Ok(_) => {}
            Err(CliError::Refused(why)) => report.problem(
                "Delayed messages that were not copied",
                format!("{topic}: {why}"),
            ),
            Err(other) => return Err(other),
        }
    }
    Ok(())
}
