//! Encodes a value for the type that the server expects.

use core::error::Error;
use core::fmt::Write as _;

use bytes::BytesMut;
use serde_json::value::RawValue;
use tokio_postgres::types::{Format, IsNull, Kind, ToSql, Type, to_sql_checked};

/// The server's limit. It refuses a deeper array.
const DIMENSIONS_MAX: usize = 6;

/// A value and the type of its parameter. Except for `bytea`, the server parses it from text.
#[derive(Debug)]
pub(super) struct Parameter<'a>(pub(super) Option<&'a [u8]>, pub(super) &'a Type);

impl ToSql for Parameter<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        let Some(value) = self.0 else {
            return Ok(IsNull::Yes);
        };
        if let Kind::Array(element) = self.1.kind()
            && let Ok(items) = serde_json::from_slice::<Vec<&RawValue>>(value)
        {
            write_array(&items, base_type(element), 1, out)?;
        } else {
            out.extend_from_slice(value);
        }
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        if *self.1 == Type::BYTEA {
            Format::Binary
        } else {
            Format::Text
        }
    }

    to_sql_checked!();
}

/// The type below any domains.
pub(super) fn base_type(mut kind: &Type) -> &Type {
    while let Kind::Domain(base) = kind.kind() {
        kind = base;
    }
    kind
}

/// Writes the items of a JSON array as an array literal. A nested array is a dimension, unless the elements are JSON.
fn write_array(
    items: &[&RawValue],
    element: &Type,
    dimension: usize,
    out: &mut BytesMut,
) -> core::fmt::Result {
    let is_json = *element == Type::JSON || *element == Type::JSONB;
    out.write_char('{')?;
    for (index, json) in items.iter().map(|it| it.get()).enumerate() {
        if index > 0 {
            out.write_char(if *element == Type::BOX { ';' } else { ',' })?;
        }
        if json == "null" {
            out.write_str("NULL")?;
        } else if !is_json && json.starts_with('"') {
            let text = serde_json::from_str::<String>(json);
            write_element(text.as_deref().unwrap_or(json), element, out)?;
        } else if !is_json
            && json.starts_with('[')
            && dimension <= DIMENSIONS_MAX
            && let Ok(inner) = serde_json::from_str::<Vec<&RawValue>>(json)
        {
            write_array(&inner, element, dimension + 1, out)?;
        } else {
            write_element(json, element, out)?;
        }
    }
    out.write_char('}')
}

fn write_element(text: &str, element: &Type, out: &mut BytesMut) -> core::fmt::Result {
    // The parser of `bytea` removes another level of backslashes.
    let backslash = if *element == Type::BYTEA {
        r"\\\\"
    } else {
        r"\\"
    };
    let escaped = text.replace('\\', backslash).replace('"', "\\\"");
    write!(out, "\"{escaped}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(value: &str, kind: &Type) -> String {
        let mut out = BytesMut::new();
        let parameter = Parameter(Some(value.as_bytes()), kind);
        parameter.to_sql(&Type::UNKNOWN, &mut out).unwrap();
        String::from_utf8(out.to_vec()).unwrap()
    }

    #[test]
    fn a_json_array_becomes_a_literal_only_for_an_array_parameter() {
        for (value, kind, expected) in [
            ("[]", Type::INT4_ARRAY, "{}"),
            ("[1.10, null]", Type::NUMERIC_ARRAY, r#"{"1.10",NULL}"#),
            ("[[1],[2]]", Type::INT4_ARRAY, r#"{{"1"},{"2"}}"#),
            (r#"["NULL"]"#, Type::TEXT_ARRAY, r#"{"NULL"}"#),
            (r#"["\",\\"]"#, Type::TEXT_ARRAY, r#"{"\",\\"}"#),
            (r#"["\\x41"]"#, Type::BYTEA_ARRAY, r#"{"\\\\x41"}"#),
            (r#"["a",[1]]"#, Type::JSONB_ARRAY, r#"{"\"a\"","[1]"}"#),
            ("{1,2}", Type::INT4_ARRAY, "{1,2}"),
            ("[0:1]={1,2}", Type::INT4_ARRAY, "[0:1]={1,2}"),
            ("[1,2]", Type::JSONB, "[1,2]"),
        ] {
            assert_eq!(encoded(value, &kind), expected);
        }
    }

    #[test]
    fn deep_nesting_ends_beyond_the_servers_limit() {
        let value = "[".repeat(10_000) + &"]".repeat(10_000);
        assert!(encoded(&value, &Type::TEXT_ARRAY).starts_with("{{{{{{{\"[["));
    }
}
