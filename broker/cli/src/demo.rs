//! `skein demo`: starts or removes the demo on a running broker.

use std::io::{self, Write};

use serde_json::Value;

use crate::broker::{Broker, CliError, outcome};
use crate::{DemoArguments, Outcome};

const PATH: &str = "/api/v5/demo";

/// Runs `skein demo`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn demo(
    arguments: &DemoArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let json = arguments.broker.json;
    let done = Broker::of(&arguments.broker, environment).and_then(|broker| {
        if !arguments.remove {
            return start(&broker, json, out);
        }
        broker.request("DELETE", PATH, "")?;
        if !json {
            writeln!(out, "The demo is removed.")?;
        }
        Ok(())
    });
    outcome(done, errors)
}

fn start(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let response = broker.request("POST", PATH, "{}")?;
    let status: Value = serde_json::from_str(&response).unwrap_or_default();
    if json {
        writeln!(out, "{response}")?;
    } else {
        writeln!(
            out,
            "The demo has {} simulated clients below demo/fleet/, a rule, a flow and a stream.\n\
             Watch it at {}/ or with `skein top`. `skein demo --remove` removes all of it.",
            status["clients"],
            broker.address()
        )?;
    }
    status["problem"].as_str().map_or(Ok(()), |problem| {
        Err(CliError::Refused(format!(
            "{problem}; bans, limits and the ACL also apply to the user `skein:demo`"
        )))
    })
}
