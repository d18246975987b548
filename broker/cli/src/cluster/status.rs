//! `skein cluster status`.

use crate::ApiArguments;
use crate::broker::{Broker, CliError};

/// Fetches the cluster status as text or JSON.
pub(super) fn status(
    api: &ApiArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    json: bool,
) -> Result<String, String> {
    let form = if json { "?format=json" } else { "" };
    let broker = Broker::find(api, environment)?;
    let response = broker.request("GET", &format!("/cluster{form}"), "");
    response.map_err(CliError::into_reason)
}
