//! The setting types that kinds share, and how settings are parsed and described.

mod quantity;
mod schema;
mod secret;
mod templated;
mod tls;

pub use quantity::{ByteCount, Interval};
pub(crate) use schema::json_schema;
pub use secret::{REDACTED, Secret};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
pub use templated::Templated;
pub use tls::{Pem, Tls, Verify};

use crate::Error;

/// Deserializes `value`, with an error that names the key.
pub(crate) fn parse<T: DeserializeOwned>(value: &Value) -> Result<T, Error> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let key = error.path().to_string();
        Error::new(key.trim_start_matches('.'), error.inner())
    })
}

/// `settings` as the API shows them: with defaults, and without secrets or unset keys.
pub(crate) fn shown(settings: &impl Serialize) -> Value {
    fn prune(value: &mut Value) {
        if let Value::Object(members) = value {
            members.retain(|_, member| !member.is_null());
            members.values_mut().for_each(prune);
        }
    }
    let mut value = serde_json::to_value(settings).unwrap_or_default();
    prune(&mut value);
    value
}

/// Splits `host`, `host:port`, `[v6]` or `[v6]:port`. The host has no brackets.
///
/// # Errors
///
/// What is wrong with `server`.
pub fn host_and_port(server: &str, default_port: u16) -> Result<(String, u16), String> {
    let invalid = || "expected `host` or `host:port`, with an IPv6 address in brackets".to_owned();
    let server = server.trim();
    let (host, port) = match server.strip_prefix('[') {
        Some(rest) => rest.split_once(']').ok_or_else(invalid)?,
        None => server.split_at(server.find(':').unwrap_or(server.len())),
    };
    let port = match port.strip_prefix(':') {
        Some(digits) => digits.parse().ok().filter(|&port| port != 0),
        None => port.is_empty().then_some(default_port),
    };
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-._:%".contains(c);
    let port = port.filter(|_| !host.is_empty() && host.chars().all(allowed));
    Ok((host.to_owned(), port.ok_or_else(invalid)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_a_host_with_an_optional_port() {
        assert_eq!(host_and_port("db", 1), Ok(("db".to_owned(), 1)));
        assert_eq!(host_and_port("db:2", 1), Ok(("db".to_owned(), 2)));
        assert_eq!(host_and_port("[::1]:2", 1), Ok(("::1".to_owned(), 2)));
        for server in ["", ":1", "db:", "db:0", "db:65536", "::1", "[::1", "a/b"] {
            assert!(host_and_port(server, 1).is_err(), "{server}");
        }
    }
}
