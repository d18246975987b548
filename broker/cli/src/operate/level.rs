//! `skein log`: shows or changes the log level.

use std::io::Write;

use crate::broker::{Broker, CliError};

/// Sets the log level if one is given, and prints the effective level.
pub(super) fn level(
    broker: &Broker,
    new_level: Option<&str>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let method = if new_level.is_some() { "PUT" } else { "GET" };
    let level = broker.request(method, "/log/level", new_level.unwrap_or_default())?;
    Ok(write!(out, "{level}")?)
}
