//! `skein watch`: shows packets live.

use std::io::{self, BufRead, Write};

use broker_api::packet_line;

use crate::broker::{Broker, CliError, Query, outcome};
use crate::{Outcome, WatchArguments};

/// Writes a line for each packet until the broker ends or `out` is closed.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn watch(
    arguments: &WatchArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let mut query = Query::default();
    query.add("clientid", arguments.client.as_deref());
    query.add(
        "ip_address",
        arguments.address.map(|it| it.to_string()).as_deref(),
    );
    query.add("topic", arguments.topic.as_deref());
    query.add("payload", arguments.payload.then_some("true"));
    query.add(
        "duration",
        arguments.seconds.map(|it| it.to_string()).as_deref(),
    );
    let stream = || -> Result<(), CliError> {
        let broker = Broker::of(&arguments.broker, environment)?;
        for line in broker.stream("/api/v5/watch", &query)?.lines() {
            let line = line?;
            if arguments.broker.json {
                writeln!(out, "{line}")?;
            } else if let Ok(packet) = serde_json::from_str(&line) {
                writeln!(out, "{}", packet_line(&packet))?;
            }
            out.flush()?;
        }
        Ok(())
    };
    let done = stream();
    outcome(done, errors)
}
