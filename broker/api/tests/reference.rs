//! Generates the guide's diagnostics reference from the declarations of alarms, discard reasons, causes and history series.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "reads the committed page, and one variable of the environment"
)]

mod advice;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use broker_api::document;
use broker_control::Alarm;
use broker_history::Sample;
use shard_engine::{Cause, Discard, RefusalCause};

const INTRODUCTION: &str = "\
# Diagnostics reference

This page is generated from the code. It explains the names in the output of the commands in [operating](operating.md) and [troubleshooting](troubleshooting.md).
";

const ALARMS: &str = "
## Alarms

A `critical` [alarm](alarms.md) means that clients are refused, or messages are lost or not processed. With a `warning`, clients are served.

| Alarm | Severity | What to do |
| --- | --- | --- |
";

const DISCARDS: &str = "
## Discard reasons

When Skein removes an acknowledged message that it has not delivered, it counts the reason in `skein metrics discarded` and in the metric `mqtt_messages_discarded_<reason>_total`.
The dashboard and the log also name what held the message. A removal that nobody asked for raises the alarm `messages_dropped`.

| Reason | Alarm | Meaning |
| --- | --- | --- |
";

const PROBLEMS: &str = "
## Causes of client problems

`skein why` names these causes.

| Cause | Kind | Meaning |
| --- | --- | --- |
";

const REFUSALS: &str = "
## Causes of refused connections

Each cause has the counter `connection.refused.CAUSE`, and is summarized in the [audit log](security.md#audit-log-of-denials).
A health check that sends nothing, or only completes its handshakes, and then closes the connection is not counted.

| Cause | Meaning | Remedy |
| --- | --- | --- |
";

const SERIES: &str = "
## History series

`GET /api/v5/monitor` returns these series, in steps that grow from a second to ten minutes with their age. Before Linux 6.2, `open_fds` is an estimate.

| Series | Meaning |
| --- | --- |
";

#[test]
fn the_reference_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/diagnostics-reference.md");
    let generated = page();
    if std::env::var_os("SKEIN_WRITE_REFERENCE").is_some() {
        std::fs::write(&path, &generated).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        generated == committed,
        "the page is out of date: scripts/generate references"
    );
}

#[test]
fn every_alarm_code_has_advice() {
    let document = serde_json::to_value(document()).unwrap();
    let codes = &document["components"]["schemas"]["AlarmCode"]["enum"];
    let codes = codes.as_array().unwrap().iter();
    let declared: BTreeSet<_> = codes.map(|it| it.as_str().unwrap()).collect();
    let explained = advice::ALARMS
        .iter()
        .map(|(name, _)| name.split(['/', ':']).next().unwrap());
    assert_eq!(declared, explained.chain(["other"]).collect());
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    page += ALARMS;
    for &(name, advice) in advice::ALARMS {
        page += &row(name, &[severity(name), advice]);
    }
    page += DISCARDS;
    for &reason in Discard::ALL {
        let alarm = if reason.is_loss() { "yes" } else { "no" };
        let meaning = format!("{}. {}", reason.about(), advice::of_discard(reason));
        page += &row(reason.name(), &[alarm, meaning.trim_end()]);
    }
    page += PROBLEMS;
    for cause in Cause::ALL {
        page += &row(cause.name(), &[cause.kind(), cause.about()]);
    }
    page += REFUSALS;
    for cause in RefusalCause::ALL {
        page += &row(cause.name(), &[cause.about(), cause.remedy()]);
    }
    page += SERIES;
    for &(name, about) in Sample::SERIES {
        page += &row(name, &[about]);
    }
    page
}

fn row(name: &str, cells: &[&str]) -> String {
    format!("| `{name}` | {} |\n", cells.join(" | "))
}

/// The severity that the broker gives an alarm of this name.
fn severity(name: &str) -> &'static str {
    let alarm = Alarm {
        name: name.into(),
        message: String::new(),
        details: BTreeMap::new(),
        since: 0,
        until: None,
    };
    alarm.severity().name()
}
