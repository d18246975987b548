//! `skein status`: the broker's readiness.

use std::io::Write;

use crate::broker::{Broker, CliError};

/// Prints the status, and returns whether the broker is ready.
pub(super) fn status(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<bool, CliError> {
    let path = if json {
        "/status?format=json"
    } else {
        "/status"
    };
    let (page, is_ready) = match broker.request("GET", path, "") {
        Ok(page) => (page, true),
        // A broker that is not ready returns its status page with an error code.
        Err(CliError::Refused(page)) => (page, false),
        Err(error) => return Err(error),
    };
    writeln!(out, "{}", page.trim_end())?;
    Ok(is_ready)
}
