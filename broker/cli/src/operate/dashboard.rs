//! `skein dashboard login`: a one-time link to the dashboard.

use std::io::Write;

use serde_json::{Value, json};

use crate::broker::{Broker, CliError};

/// Requests a setup link and prints it.
pub(super) fn login(broker: &Broker, is_json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let reply = broker.request("POST", "/api/v5/setup_links", "")?;
    let link: Value = serde_json::from_str(&reply).unwrap_or_default();
    let Some(path) = link["path"].as_str() else {
        return Err(CliError::Failed(
            "the broker's response has no link".to_owned(),
        ));
    };
    let address = broker.address().replace("//0.0.0.0:", "//127.0.0.1:");
    let url = address.replace("//[::]:", "//[::1]:") + path;
    if is_json {
        writeln!(
            out,
            "{}",
            json!({"url": url, "expires_in": link["expires_in"]})
        )?;
    } else {
        writeln!(out, "{url}")?;
    }
    Ok(())
}
