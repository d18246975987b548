//! `skein streams` and `skein queues`.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::broker::{Broker, CliError, Query, encoded, outcome};
use crate::dead_letters::print_change;
use crate::escape::one_line;
use crate::{
    Outcome, QueueDeadLettersCommand, QueuesCommand, StreamCommand, StreamName, StreamRange,
    StreamSettings, StreamsCommand,
};

/// Runs a command about streams.
///
/// # Errors
///
/// Only if the output can't be written.
pub fn streams(
    command: &StreamsCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let run = Run {
        kind: "stream",
        is_confirmed: matches!(command, StreamsCommand::Set { yes: true, .. }),
        environment: environment.into_iter().collect(),
        out,
    };
    let done = match command {
        StreamsCommand::Add(stream) => run.declare(&stream.target, &body(stream), true),
        StreamsCommand::Set { stream, .. } => run.declare(&stream.target, &body(stream), false),
        StreamsCommand::Replay { range, rule } => run.replay(range, rule),
        StreamsCommand::Shared(command) => run.shared(command),
    };
    outcome(done, errors)
}

/// Runs a command about queues.
///
/// # Errors
///
/// Only if the output can't be written.
pub fn queues(
    command: &QueuesCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let run = Run {
        kind: "queue",
        is_confirmed: matches!(command, QueuesCommand::Set { yes: true, .. }),
        environment: environment.into_iter().collect(),
        out,
    };
    let done = match command {
        QueuesCommand::Add(queue) | QueuesCommand::Set { queue, .. } => {
            let mut body = body(&queue.stream);
            body["max_deliveries"] = json!(queue.max_deliveries);
            body["dead_letter_topic"] = json!(queue.dead_letter_topic);
            body["is_ordered"] = json!(queue.ordered);
            body["ack_timeout"] = json!(queue.ack_timeout);
            body["prefetch"] = json!(queue.prefetch);
            body["retry_delay"] = json!(queue.retry_delay);
            body["max_retry_delay"] = json!(queue.max_retry_delay);
            body["overflow"] = json!(queue.overflow);
            body["dead_letter_ttl"] = json!(queue.dead_letter_ttl);
            body["max_dead_letter_bytes"] = json!(queue.max_dead_letter_bytes);
            run.declare(
                &queue.stream.target,
                &body,
                matches!(command, QueuesCommand::Add(_)),
            )
        }
        QueuesCommand::DeadLetters(command) => run.dead_letters(command),
        QueuesCommand::Shared(command) => run.shared(command),
    };
    outcome(done, errors)
}

/// The request body for a stream's settings. The API treats null as omitted.
fn body(stream: &StreamSettings) -> Value {
    json!({
        "name": stream.target.name,
        "topic_filter": stream.filter,
        "data_retention_period": stream.max_age,
        "limits": {"max_shard_message_bytes": stream.max_bytes, "max_shard_message_count": stream.max_messages},
        "is_lastvalue": stream.last_value.then_some(true),
        "key_expression": stream.key_expression,
    })
}

/// One run of a command.
struct Run<'a> {
    /// `stream` or `queue`.
    kind: &'static str,
    /// Whether lower limits may delete stored messages.
    is_confirmed: bool,
    environment: Vec<(String, String)>,
    out: &'a mut dyn Write,
}

impl Run<'_> {
    /// The broker, and the path of the stream or queue.
    fn locate(&self, target: &StreamName) -> Result<(Broker, String), CliError> {
        let path = format!("/api/v5/{}/{}", self.kind, encoded(&target.name));
        Ok((Broker::of(&target.broker, self.environment.clone())?, path))
    }

    fn declare(self, target: &StreamName, body: &Value, is_new: bool) -> Result<(), CliError> {
        let ((broker, path), kind) = (self.locate(target)?, self.kind);
        let reply = if is_new {
            broker.request("POST", &format!("/api/v5/{kind}s"), &body.to_string())?
        } else {
            broker
                .confirmed(self.is_confirmed)
                .request("PUT", &path, &body.to_string())?
        };
        if target.broker.json {
            return Ok(writeln!(self.out, "{reply}")?);
        }
        let reply: Value = serde_json::from_str(&reply).unwrap_or_default();
        let state = if reply["stats"].is_null() {
            "declared, but its leader has not answered yet"
        } else {
            "ready"
        };
        Ok(writeln!(self.out, "{kind} {} is {state}", target.name)?)
    }

    /// Runs a subcommand that streams and queues have in common.
    fn shared(self, command: &StreamCommand) -> Result<(), CliError> {
        match command {
            StreamCommand::Delete { target, yes } => {
                let (broker, path) = self.locate(target)?;
                broker
                    .confirmed(*yes)
                    .request("DELETE", &path, "")
                    .map(drop)
            }
            StreamCommand::List(arguments) => {
                let broker = Broker::of(arguments, self.environment.clone())?;
                self.list(&broker, arguments.json)
            }
            StreamCommand::Purge(target) => {
                let (broker, path) = self.locate(target)?;
                broker
                    .request("DELETE", &format!("{path}/messages"), "")
                    .map(drop)
            }
            StreamCommand::Read { range, limit } => self.read(range, "messages", *limit),
            StreamCommand::Show(target) => {
                let (broker, path) = self.locate(target)?;
                Ok(writeln!(self.out, "{:#}", broker.read(&path)?)?)
            }
        }
    }

    fn dead_letters(self, command: &QueueDeadLettersCommand) -> Result<(), CliError> {
        use QueueDeadLettersCommand as C;
        let (target, method, suffix, done) = match command {
            C::List { range, limit } => return self.read(range, "dead_letters", *limit),
            C::Purge(target) => (target, "DELETE", "", "Deleted"),
            C::Replay(target) => (target, "POST", "/replay", "Replayed"),
        };
        let (broker, path) = self.locate(target)?;
        let reply = broker.request(method, &format!("{path}/dead_letters{suffix}"), "")?;
        print_change(&reply, done, target.broker.json, self.out)
    }

    fn list(self, broker: &Broker, is_json: bool) -> Result<(), CliError> {
        const COLUMNS: [&str; 4] = ["messages", "bytes", "readers", "lag"];
        let line = |name: &str, [messages, bytes, readers, lag]: [String; 4], filter: &str| {
            format!("{name:<20} {messages:>10} {bytes:>13} {readers:>8} {lag:>10}  {filter}")
        };
        if !is_json {
            writeln!(
                self.out,
                "{}",
                line("NAME", COLUMNS.map(str::to_uppercase), "FILTER")
            )?;
        }
        let path = format!("/api/v5/{}s", self.kind);
        broker.rows(&path, &Query::default(), usize::MAX, |row| {
            if is_json {
                return writeln!(self.out, "{row}");
            }
            let cells = COLUMNS.map(|name| {
                row["stats"]
                    .get(name)
                    .map_or_else(|| "unknown".to_owned(), Value::to_string)
            });
            writeln!(
                self.out,
                "{}",
                line(text(&row["name"]), cells, text(&row["topic_filter"]))
            )
        })
    }

    fn read(self, range: &StreamRange, list: &str, limit: usize) -> Result<(), CliError> {
        let (broker, path) = self.locate(&range.target)?;
        let mut query = Query::default();
        query.add("start", Some(&range.start));
        query.add("end", range.end.map(|end| end.to_string()).as_deref());
        query.add("topic", range.topic.as_deref());
        broker.rows(&format!("{path}/{list}"), &query, limit, |row| {
            if range.target.broker.json {
                return writeln!(self.out, "{row}");
            }
            let payload = STANDARD.decode(text(&row["payload"])).unwrap_or_default();
            let payload = String::from_utf8_lossy(&payload).replace('\n', "\\n");
            let (time, topic) = (text(&row["publish_at"]), one_line(text(&row["topic"])));
            writeln!(self.out, "{} {time} {topic} {payload}", row["offset"])
        })
    }

    /// Replays a stream through a rule. Each progress line shows the options to resume from there.
    fn replay(self, range: &StreamRange, rule: &str) -> Result<(), CliError> {
        let (broker, _) = self.locate(&range.target)?;
        let path = format!("/api/v5/rules/{}/replay", encoded(rule));
        let mut body = json!({"stream": range.target.name, "start": range.start, "end": range.end, "topic": range.topic});
        let mut total = 0;
        loop {
            let reply = broker.request("POST", &path, &body.to_string())?;
            let progress: Value = serde_json::from_str(&reply).unwrap_or_default();
            let [count, skipped, next, end] = ["count", "skipped", "next", "end"]
                .map(|name| progress[name].as_u64().unwrap_or(0));
            total += count;
            if range.target.broker.json {
                writeln!(self.out, "{reply}")?;
            } else {
                if skipped > 0 {
                    writeln!(
                        self.out,
                        "{skipped} messages were deleted before they were read"
                    )?;
                }
                let rest = (next < end).then(|| format!("; remaining: --start {next} --end {end}"));
                writeln!(
                    self.out,
                    "replayed {total} messages{}",
                    rest.unwrap_or_default()
                )?;
            }
            self.out.flush()?;
            if next >= end {
                return Ok(());
            }
            body["start"] = next.to_string().into();
            body["end"] = end.into();
        }
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
