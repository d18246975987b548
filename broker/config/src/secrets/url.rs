//! Credentials in URLs.

use super::shown::{HIDDEN, without_credentials};
use super::{REDACTED, is_secret_parameter};

/// Query parameters with the key of an Azure function and the password of `InfluxDB` 1.
const SECRET_PARAMETERS: [&str; 2] = ["code", "p"];

/// What is shown in place of `text`, if it is a URL or a path with credentials.
///
/// User information hides the whole URL, because an unescaped password has no clear end.
pub(super) fn masked_url(text: &str) -> Option<String> {
    let is_start = |start: &str| !start.trim_start().contains([' ', '\n', '"']);
    if let Some((scheme, rest)) = text.split_once("://")
        && is_start(scheme)
        && without_credentials(rest).starts_with(HIDDEN)
    {
        return Some(REDACTED.to_owned());
    }
    let (location, query) = text.split_once('?').filter(|it| is_start(it.0))?;
    let mut has_secret = false;
    let shown = |parameter: &str| match parameter.split_once('=') {
        Some((name, value)) if is_secret(name, value) => {
            has_secret = true;
            format!("{name}={REDACTED}")
        }
        Some(_) | None => parameter.to_owned(),
    };
    let parameters: Vec<_> = query.split('&').map(shown).collect();
    has_secret.then(|| format!("{location}?{}", parameters.join("&")))
}

fn is_secret(name: &str, value: &str) -> bool {
    let name = if SECRET_PARAMETERS.contains(&name) {
        "secret"
    } else {
        name
    };
    !value.is_empty() && is_secret_parameter(name, value)
}
