//! `skein request`: publishes a message and prints the reply, or follows a command that waits for its device.

use std::io::{self, Read, Write};

use serde_json::json;

use crate::broker::{Broker, CliError, encoded, in_tenant, outcome, parse_response};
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
    if let Some(id) = arguments.status.as_ref().or(arguments.withdraw.as_ref()) {
        let broker = Broker::of(&arguments.broker, environment);
        return outcome(
            broker.and_then(|it| follow(&it, arguments, id, out)),
            errors,
        );
    }
    let mut body = json!({
        "topic": arguments.topic,
        "payload": payload::read(arguments.payload.as_deref(), input)?,
        "payload_encoding": "base64",
        "qos": arguments.qos,
        "response_topic": arguments.response_topic,
        "correlation_field": arguments.correlation_field,
    });
    if let Some(expiry) = &arguments.expiry {
        body["expiry"] = json!(expiry.to_string());
        body["clientid"] = json!(arguments.client);
    } else {
        body["timeout"] = json!(arguments.timeout.to_string());
    }
    let done = Broker::of(&arguments.broker, environment).and_then(|broker| {
        let path = in_tenant("/api/v5/request", arguments.tenant.as_deref());
        let reply = broker.request("POST", &path, &body.to_string())?;
        if arguments.broker.json {
            writeln!(out, "{reply}")?;
        } else if let Some(id) = parse_response(&reply)?["id"].as_str() {
            writeln!(out, "{id}")?;
        } else {
            payload::write_line(&parse_response(&reply)?, out)?;
        }
        Ok(())
    });
    outcome(done, errors)
}

/// Withdraws a command, or prints its state and then any reply.
fn follow(
    broker: &Broker,
    arguments: &RequestArguments,
    id: &str,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let path = format!("/api/v5/request/{}", encoded(id));
    let path = in_tenant(&path, arguments.tenant.as_deref());
    if arguments.withdraw.is_some() {
        return broker.request("DELETE", &path, "").map(drop);
    }
    let command = broker.read(&path)?;
    if arguments.broker.json {
        return Ok(writeln!(out, "{command}")?);
    }
    writeln!(out, "{}", command["state"].as_str().unwrap_or_default())?;
    if let Some(reply) = command.get("reply") {
        payload::write_line(reply, out)?;
    }
    Ok(())
}
