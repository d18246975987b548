//! `skein topics`: subscribed topic filters and topic metrics.

use std::io::Write;

use serde_json::json;

use crate::broker::{Broker, CliError, Query, encoded};
use crate::escape::one_line;
use crate::{TopicsArguments, TopicsCommand};

const PATH: &str = "/api/v5/mqtt/topic_metrics";

/// Runs `skein topics`.
pub(super) fn topics(
    arguments: &TopicsArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let Some(command) = &arguments.count else {
        return list(arguments, &Broker::of(&arguments.broker, environment)?, out);
    };
    match command {
        TopicsCommand::Count { filter, broker } => {
            let body = json!({ "topic": filter }).to_string();
            Broker::of(broker, environment)?
                .request("POST", PATH, &body)
                .map(drop)
        }
        TopicsCommand::Forget { filter, broker } => {
            let path = format!("{PATH}/{}", encoded(filter));
            Broker::of(broker, environment)?
                .request("DELETE", &path, "")
                .map(drop)
        }
        TopicsCommand::List { broker } => {
            let found = Broker::of(broker, environment)?.read(PATH)?;
            if !broker.json {
                writeln!(out, "{:>12} {:>12}  TOPIC FILTER", "IN", "OUT")?;
            }
            for row in found.as_array().into_iter().flatten() {
                if broker.json {
                    writeln!(out, "{row}")?;
                    continue;
                }
                let count = |name: &str| row["metrics"][name].as_u64().unwrap_or_default();
                let (received, sent) = (count("messages.in.count"), count("messages.out.count"));
                let topic = row["topic"].as_str().unwrap_or_default();
                writeln!(out, "{received:>12} {sent:>12}  {topic}")?;
            }
            Ok(())
        }
    }
}

/// Prints the subscribed topic filters.
fn list(arguments: &TopicsArguments, broker: &Broker, out: &mut dyn Write) -> Result<(), CliError> {
    let mut query = Query::default();
    query.add("topic", arguments.topic.as_deref());
    broker.rows("/api/v5/topics", &query, arguments.limit, |row| {
        if arguments.broker.json {
            return writeln!(out, "{row}");
        }
        let topic = row["topic"].as_str().unwrap_or_default();
        writeln!(out, "{}", one_line(topic))
    })
}
