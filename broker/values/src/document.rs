//! Parsing, showing and describing settings that are JSON documents.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::{Path, Segment};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, SchemaFormat, Type};

use crate::SettingError;

/// Deserializes `value`, with an error that names the key.
///
/// HOCON and environment variables do not tell `5` from `"5"` or `true` from `"true"`, so a scalar
/// of the wrong type is tried in its other form.
///
/// # Errors
///
/// The first key that is unknown, missing or invalid.
pub fn parse<T: DeserializeOwned>(value: &Value) -> Result<T, SettingError> {
    let mut value = value.clone();
    let mut last: Option<SettingError> = None;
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
        let found = SettingError::new(key, error.inner());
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
pub fn redacted_json(settings: &impl Serialize) -> Value {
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

/// The schema of a string in a custom `format`.
#[must_use]
pub fn string_schema(format: &str) -> RefOr<Schema> {
    let string = ObjectBuilder::new().schema_type(Type::String);
    string
        .format(Some(SchemaFormat::Custom(format.to_owned())))
        .into()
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
}
