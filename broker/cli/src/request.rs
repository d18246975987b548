//! `skein request`: publishes a message and prints the reply.

use std::io::{self, Read, Write};

use serde_json::json;

use crate::broker::{Broker, in_tenant, outcome, parse_response};
use crate::{Outcome, RequestArguments, payload};

/// Publishes the payload argument or, without one, the content of `input`, and waits for the reply.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn request(
    arguments: &RequestArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    input: &mut dyn Read,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let body = json!({
        "topic": arguments.topic,
        "payload": payload::read(arguments.payload.as_deref(), input)?,
        "payload_encoding": "base64",
        "qos": arguments.qos,
        "timeout": arguments.timeout.to_string(),
        "response_topic": arguments.response_topic,
        "correlation_field": arguments.correlation_field,
    });
    let done = Broker::of(&arguments.broker, environment).and_then(|broker| {
        let path = in_tenant("/api/v5/request", arguments.tenant.as_deref());
        let reply = broker.request("POST", &path, &body.to_string())?;
        if arguments.broker.json {
            writeln!(out, "{reply}")?;
        } else {
            payload::write_line(&parse_response(&reply)?, out)?;
        }
        Ok(())
    });
    outcome(done, errors)
}
