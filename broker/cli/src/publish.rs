//! `skein publish`: publishes a message through the API.

use std::io::{self, Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::broker::{Broker, outcome};
use crate::{Outcome, PublishArguments};

/// Publishes the payload argument or, without one, the content of `input`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn publish(
    message: &PublishArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    input: &mut dyn Read,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let mut payload = Vec::new();
    match &message.payload {
        Some(text) => payload.extend_from_slice(text.as_bytes()),
        None => _ = input.read_to_end(&mut payload)?,
    }
    let body = json!({
        "topic": message.topic,
        "payload": STANDARD.encode(payload),
        "payload_encoding": "base64",
        "qos": message.qos,
        "retain": message.retain,
    });
    let response = Broker::of(&message.broker, environment)
        .and_then(|broker| broker.request("POST", "/api/v5/publish", &body.to_string()));
    let done = match response {
        Ok(response) if message.broker.json => writeln!(out, "{response}").map_err(Into::into),
        response => response.map(drop),
    };
    outcome(done, errors)
}
