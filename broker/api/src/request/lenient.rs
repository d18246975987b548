//! Fields of request bodies that also accept `null`, and numbers and booleans in quotes.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Reads `null` as the default.
pub(crate) fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// Reads a number or a boolean, with or without quotes, and `null` as the default.
pub(crate) fn scalar<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(
    from: D,
) -> Result<T, D::Error> {
    let value = Value::deserialize(from)?;
    let unquoted = value.as_str().and_then(|text| text.parse().ok());
    nullable(unquoted.unwrap_or(value)).map_err(D::Error::custom)
}

/// Reads a string, or a number as its text.
pub(crate) fn text<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let value = Value::deserialize(from)?;
    if value.is_number() {
        return Ok(value.to_string());
    }
    String::deserialize(value).map_err(D::Error::custom)
}
