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
use serde_path_to_error::{Path, Segment};
pub use templated::{Piece, Templated};
pub use tls::{Pem, Tls, Verify};

use crate::Error;

/// Deserializes `value`, with an error that names the key.
///
/// HOCON and environment variables do not tell `5` from `"5"` or `true` from `"true"`, so a scalar
/// of the wrong type is tried in its other form.
///
/// # Errors
///
/// The first key that is unknown, missing or invalid.
pub fn parse<T: DeserializeOwned>(value: &Value) -> Result<T, Error> {
    let mut value = value.clone();
    let mut last: Option<Error> = None;
    loop {
        let error = match serde_path_to_error::deserialize(&value) {
            Ok(settings) => return Ok(settings),
            Err(error) => error,
        };
        let key = error.path().to_string();
        let key = key.trim_start_matches('.');
        if let Some(first) = last.filter(|last| last.key == key) {
            return Err(first);
        }
        let found = Error::new(key, error.inner());
        if !found.message.starts_with("invalid type") || convert(&mut value, error.path()).is_none()
        {
            return Err(found);
        }
        last = Some(found);
    }
}

/// Turns the scalar at `path` from a string into a number or a boolean, or the reverse.
fn convert(mut value: &mut Value, path: &Path) -> Option<()> {
    for segment in path {
        value = match segment {
            Segment::Seq { index } => value.get_mut(index)?,
            Segment::Map { key } => value.get_mut(key)?,
            Segment::Enum { .. } | Segment::Unknown => return None,
        };
    }
    let is_scalar = |value: &Value| value.is_number() || value.is_boolean();
    *value = match value.as_str() {
        Some(text) => serde_json::from_str(text).ok().filter(is_scalar)?,
        None => is_scalar(value).then(|| value.to_string())?.into(),
    };
    Some(())
}

/// `settings` as the API shows them: with defaults, and without secrets or unset keys.
#[must_use]
pub fn shown(settings: &impl Serialize) -> Value {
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
    fn a_scalar_of_the_wrong_type_is_converted_if_possible() {
        #[derive(Debug, PartialEq, serde::Deserialize)]
        struct Sample {
            size: u8,
            name: String,
            on: Vec<bool>,
        }
        let sample = |size| serde_json::json!({"size": size, "name": 7, "on": ["true"]});
        let Sample { size, name, on } = parse(&sample("5")).unwrap();
        assert_eq!((size, name.as_str(), on), (5, "7", vec![true]));
        for size in ["five", "true", "256"] {
            assert_eq!(parse::<Sample>(&sample(size)).unwrap_err().key, "size");
        }
    }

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
