//! `skein cutover`: moves a running fleet from another broker. See `design/cutover.md`.
//!
//! The commands keep no state: each reads both brokers, so it can be interrupted and repeated.

mod bridge;
mod delayed;
mod inventory;
mod listener;
mod report;
mod retained;
mod rules;
mod sessions;
mod version;

use std::io::{self, Write};

use serde_json::Value;
use wire_text::WrittenTime;

use self::bridge::Bridge;
use self::listener::Listener;
use self::report::Report;
use crate::broker::{Broker, CliError, Query, encoded, outcome};
use crate::emqx::Emqx;
use crate::{CutoverArguments, CutoverCommand, Outcome};

/// Both brokers, and the bridge between them.
struct Cutover {
    skein: Broker,
    listener: Listener,
    /// `None` for a broker that offers only MQTT.
    emqx: Option<Emqx>,
    bridge: Bridge,
}

/// Runs a step. Progress goes to `errors`, and the result to `out`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn cutover(
    command: &CutoverCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let mut report = Report::new(errors);
    let (broker, done) = match command {
        CutoverCommand::Start {
            brokers,
            update_rules,
        } => {
            let cutover = Cutover::new(brokers, environment);
            (
                &brokers.broker,
                cutover.and_then(|it| it.start(*update_rules, &mut report)),
            )
        }
        CutoverCommand::Verify(brokers) => {
            let cutover = Cutover::new(brokers, environment);
            (
                &brokers.broker,
                cutover.and_then(|it| it.verify(&mut report)),
            )
        }
        CutoverCommand::Finish { brokers, force } => {
            let cutover = Cutover::new(brokers, environment);
            (
                &brokers.broker,
                cutover.and_then(|it| it.finish(*force, &mut report)),
            )
        }
        CutoverCommand::Cancel(broker) => {
            let done = Broker::of(broker, environment).and_then(|it| Bridge::read(&it)?.remove());
            (broker, done.map(|()| "The bridge is removed."))
        }
    };
    report.write(done.as_ref().ok().copied(), broker.json, out)?;
    outcome(done.map(drop), errors)
}

impl Cutover {
    fn new(
        arguments: &CutoverArguments,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, CliError> {
        if arguments.broker.only_node.is_some() {
            let why = "a cutover covers all nodes: leave out `--node`";
            return Err(CliError::Failed(why.to_owned()));
        }
        let (key, cacert) = (arguments.emqx_key.as_deref(), arguments.cacert.as_deref());
        let emqx = arguments
            .emqx_api
            .as_ref()
            .map(|url| Emqx::new(url, key, cacert));
        let skein = Broker::of(&arguments.broker, environment)?;
        Ok(Self {
            listener: Listener::new(arguments).map_err(CliError::Failed)?,
            emqx: emqx.transpose().map_err(CliError::Failed)?,
            bridge: Bridge::read(&skein)?,
            skein,
        })
    }

    fn start(&self, update_rules: bool, report: &mut Report<'_>) -> Result<&'static str, CliError> {
        report.progress("Checking access to the old broker")?;
        let connection = self.listener.check_access()?;
        let path = format!("/api/v5/clients?clientid={}", listener::READER_ID);
        if self.skein.read(&path)?["data"][0]["connected"] == true {
            let why = format!("{} is Skein itself: name the old broker", self.listener.url);
            return Err(CliError::Refused(why));
        }
        drop(connection);
        if let Some(emqx) = &self.emqx {
            for name in version::check(emqx)? {
                report.progress(format!(
"warning: EMQX's node {name} is stopped, so its sessions and delayed messages are not copied"
))?;
            }
            if !self.bridge.exists {
                delayed::warn(emqx, report)?;
            }
            rules::exclude(emqx, &self.bridge.client_ids(), update_rules, report)?;
            report.require_no_problem("the bridge is unchanged")?;
        }
        report.progress("Connecting the bridge")?;
        self.bridge.install(&self.listener)?;
        self.bridge.check(self.emqx.as_ref(), report)?;
        self.copy(report)?;
        report.require_no_problem("the bridge is running")?;
        Ok("The bridge is running. Run `skein cutover verify`, and then move clients.")
    }

    fn verify(&self, report: &mut Report<'_>) -> Result<&'static str, CliError> {
        if !self.bridge.exists {
            let why = "there is no bridge: run `skein cutover start`";
            return Err(CliError::Refused(why.to_owned()));
        }
        self.compare_settings(report)?;
        retained::compare(self, report)?;
        if let Some(emqx) = &self.emqx {
            sessions::compare(self, emqx, report)?;
            delayed::check(emqx, report)?;
        }
        report.require_no_problem("the brokers differ")?;
        Ok("No differences.")
    }

    fn finish(&self, force: bool, report: &mut Report<'_>) -> Result<&'static str, CliError> {
        if !self.bridge.exists {
            return Ok("There is no bridge: the cutover is finished, or has not started.");
        }
        let check = |report: &Report<'_>| {
            if force {
                return Ok(());
            }
            report.require_no_problem("the bridge stays; `--force` finishes anyway")
        };
        self.compare_settings(report)?;
        if let Some(emqx) = &self.emqx {
            sessions::report_connected(self, emqx, report)?;
            if !force {
                delayed::check(emqx, report)?;
            }
        }
        check(report)?;
        self.copy(report)?;
        self.bridge.drain(self.emqx.as_ref(), report)?;
        if let Some(emqx) = self.emqx.as_ref().filter(|_| !force) {
            // The copy can take minutes, in which a sleeping device may wake up.
            sessions::report_connected(self, emqx, report)?;
        }
        check(report)?;
        if let Some(emqx) = &self.emqx {
            // Last, because both brokers publish what becomes due from here on.
            delayed::copy(emqx, &self.skein, report)?;
            self.bridge.drain(Some(emqx), report)?;
            check(report)?;
        }
        report.progress("Removing the bridge")?;
        self.bridge.remove()?;
        self.bridge.end_sessions(&self.listener)?;
        Ok("The bridge is removed. Stop the old broker now.")
    }

    fn copy(&self, report: &mut Report<'_>) -> Result<(), CliError> {
        retained::copy(self, report)?;
        self.emqx
            .as_ref()
            .map_or(Ok(()), |emqx| sessions::copy(self, emqx, report))
    }

    fn compare_settings(&self, report: &mut Report<'_>) -> Result<(), CliError> {
        if let Some(emqx) = &self.emqx {
            for name in version::check(emqx)? {
                let why = "Stopped nodes of EMQX, whose sessions and delayed messages cannot be read; start or remove them";
                report.problem(why, name);
            }
        }
        report.progress("Checking the bridge")?;
        self.bridge.check(self.emqx.as_ref(), report)?;
        let Some(emqx) = &self.emqx else {
            return report.progress("warning: MQTT does not show the old broker's clients, sessions and queues, so they are neither copied nor compared");
        };
        rules::exclude(emqx, &self.bridge.client_ids(), false, report)?;
        inventory::compare(emqx, &self.skein, report)
    }
}

/// All rows of one of Skein's lists below `/api/v5`.
fn rows(skein: &Broker, path: &str, parameters: &[(&str, &str)]) -> Result<Vec<Value>, CliError> {
    let (mut query, mut rows) = (Query::default(), Vec::new());
    for (name, value) in parameters {
        query.add(name, Some(value));
    }
    query.add("limit", Some("1000"));
    let (path, mut position) = (query.append_to(&format!("/api/v5{path}")), String::new());
    for number in 2_u64.. {
        let page = skein.read(&format!("{path}{position}"))?;
        rows.extend_from_slice(items(&page["data"]));
        position = match page["meta"]["cursor"].as_str() {
            Some(cursor) => format!("&cursor={}", encoded(cursor)),
            None if page["meta"]["hasnext"] == true => format!("&page={number}"),
            None => break,
        };
    }
    Ok(rows)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The items of a list that EMQX has returned for `path`. Anything else is not an empty list.
fn emqx_items<'a>(value: &'a Value, path: &str) -> Result<&'a [Value], CliError> {
    let refused = || CliError::Refused(format!("EMQX returns no list for {path}"));
    value.as_array().map(Vec::as_slice).ok_or_else(refused)
}

fn unix_ms(time: &Value) -> Option<u64> {
    WrittenTime::parse(text(time)).map(|time| time.unix_ms)
}

/// Converts a message of EMQX's API to one of Skein's.
fn message(row: &Value) -> Value {
    serde_json::json!({"topic": row["topic"], "qos": row["qos"], "payload": row["payload"], "payload_encoding": "base64"})
}
