//! `skein actions dead-letters` and `skein rule-engine dead-letters`.

use std::io::{self, Write};

use serde_json::Value;

use crate::broker::{Broker, CliError, Query, encoded};
use crate::cli::DeadLettersCommand;

/// Lists, downloads, replays or purges the dead-letter queue of one of the `actions` or `rules`, as `owners` says.
pub(crate) fn run(
    owners: &str,
    command: &DeadLettersCommand,
    environment: Vec<(String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    use DeadLettersCommand as C;
    let (C::Download(target) | C::List { target, .. } | C::Purge(target) | C::Replay(target)) =
        command;
    let (broker, is_json) = (Broker::of(&target.broker, environment)?, target.broker.json);
    let path = format!("/api/v5/{owners}/{}/dead_letters", encoded(&target.id));
    let (reply, done) = match command {
        C::List { limit, .. } => {
            let mut header = (!is_json).then(|| line(["REJECTED", "RULE", "BYTES", "REASON"]));
            return broker.rows(&path, &Query::default(), *limit, |row| {
                if is_json {
                    return writeln!(out, "{row}");
                }
                header.take().map_or(Ok(()), |it| writeln!(out, "{it}"))?;
                let text = |name: &str| row[name].as_str().unwrap_or_default();
                let bytes = row["bytes"].to_string();
                let columns = [text("rejected_at"), text("rule"), &bytes, text("reason")];
                writeln!(out, "{}", line(columns))
            });
        }
        C::Download(_) => {
            let mut lines = broker.stream(&format!("{path}/download"), &Query::default())?;
            return Ok(io::copy(&mut lines, out).map(drop)?);
        }
        C::Purge(_) => (broker.request("DELETE", &path, "")?, "Deleted"),
        C::Replay(_) => (
            broker.request("POST", &format!("{path}/replay"), "")?,
            "Replayed",
        ),
    };
    print_change(&reply, done, is_json, out)
}

/// Prints the result of a replay or a purge.
pub(crate) fn print_change(
    reply: &str,
    done: &str,
    is_json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    if is_json {
        return Ok(writeln!(out, "{reply}")?);
    }
    let reply: Value = serde_json::from_str(reply).unwrap_or_default();
    let (count, remaining) = (&reply["count"], &reply["remaining"]);
    Ok(writeln!(out, "{done}: {count}. Remaining: {remaining}.")?)
}

fn line([time, rule, bytes, reason]: [&str; 4]) -> String {
    format!(
        "{time:<30} {rule:<16} {bytes:>7} {}",
        reason.replace('\n', " ")
    )
}
