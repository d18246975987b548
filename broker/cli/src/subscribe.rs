//! `skein subscribe`: prints the messages of a topic filter.

use std::io::{self, BufRead, Write};

use crate::broker::{Broker, CliError, Query, outcome, parse_response};
use crate::escape::one_line;
use crate::{Outcome, SubscribeArguments, payload};

/// Writes the topic and payload of each message until the count or the timeout is reached.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn subscribe(
    arguments: &SubscribeArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let mut query = Query::default();
    query.add("topic", Some(&arguments.filter));
    query.add("qos", Some(&arguments.qos.to_string()));
    let duration = arguments.timeout.map(|it| it.to_string());
    query.add("duration", duration.as_deref());
    let done = Broker::of(&arguments.broker, environment).and_then(|broker| {
        let stream = broker.stream("/api/v5/subscribe", &query)?;
        writeln!(errors, "Subscribed to {}", arguments.filter)?;
        print_messages(stream, arguments, out)
    });
    outcome(done, errors)
}

fn print_messages(
    stream: impl BufRead,
    arguments: &SubscribeArguments,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let lost = |error| CliError::Failed(format!("the connection to the broker is lost: {error}"));
    let mut received = 0;
    for line in stream.lines() {
        let line = line.map_err(lost)?;
        let message = parse_response(&line)?;
        let Some(topic) = message["topic"].as_str() else {
            let why = message["message"].as_str().unwrap_or(&line);
            return Err(CliError::Refused(why.to_owned()));
        };
        if arguments.broker.json {
            writeln!(out, "{line}")?;
        } else {
            write!(out, "{} ", one_line(topic))?;
            payload::write_line(&message, out)?;
        }
        out.flush()?;
        received += 1;
        if arguments.count == Some(received) {
            return Ok(());
        }
    }
    arguments.count.map_or(Ok(()), |count| {
        let why = format!("{received} of {count} messages arrived before the timeout");
        Err(CliError::Refused(why))
    })
}
