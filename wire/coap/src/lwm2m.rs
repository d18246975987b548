//! The payload formats of `LwM2M` 1.0 and 1.1.
//!
//! Every format is read into, and written from, a list of [`Record`]s with full paths.

mod objects;
mod path;
mod senml;
mod tlv;
mod value;

use thiserror::Error;

pub use objects::{DefinitionError, Objects};
pub use path::Path;
pub use value::{Type, Value};

use crate::limits::RECORDS_MAX;

/// Content-Format numbers.
pub mod format {
    /// Plain text: one value.
    pub const TEXT: u32 = 0;
    /// The link format.
    pub const LINK: u32 = 40;
    /// Raw bytes: one value.
    pub const OPAQUE: u32 = 42;
    /// CBOR: one value. Decoded only.
    pub const CBOR: u32 = 60;
    /// `SenML` JSON.
    pub const SENML_JSON: u32 = 110;
    /// `SenML` CBOR.
    pub const SENML_CBOR: u32 = 112;
    /// TLV.
    pub const TLV: u32 = 11542;
    /// The JSON of `LwM2M` 1.0. Decoded only.
    pub const JSON: u32 = 11543;
    /// TLV, as drafts of `LwM2M` 1.0 numbered it. Decoded only.
    pub const DRAFT_TLV: u32 = 1542;
    /// JSON, as drafts of `LwM2M` 1.0 numbered it. Decoded only.
    pub const DRAFT_JSON: u32 = 1543;
}

/// The value of one resource or resource instance.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The full path.
    pub path: Path,
    /// The value.
    pub value: Value,
    /// The `SenML` time in seconds: since 1970, or relative to now if below 2^28.
    pub time: Option<f64>,
}

/// Why a payload cannot be decoded or encoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PayloadError {
    /// The Content-Format is unknown, or cannot be written.
    #[error("unsupported content format {0}")]
    Format(u32),
    /// The structure is invalid.
    #[error("malformed payload: {0}")]
    Malformed(&'static str),
    /// A path is malformed, or is not a resource below the path of the request.
    #[error("invalid path {0:?}")]
    Path(String),
    /// A value does not fit the type of its resource.
    #[error("the value of {0} is not a valid {1:?}")]
    Value(Path, Type),
    /// See [`RECORDS_MAX`].
    #[error("more than {RECORDS_MAX} values")]
    TooMany,
}

impl Record {
    /// A record without a time.
    #[must_use]
    pub const fn new(path: Path, value: Value) -> Self {
        Self {
            path,
            value,
            time: None,
        }
    }
}

/// Decodes the payload that a device sent for `base`, in the device's order.
///
/// A resource without a definition is opaque in TLV and a string in plain text.
///
/// # Errors
/// If the format is unknown, the payload malformed, or a value not of its resource's type.
pub fn decode(
    format: u32,
    base: Path,
    payload: &[u8],
    objects: &Objects,
) -> Result<Vec<Record>, PayloadError> {
    let single = |value| vec![Record::new(base, value)];
    match format {
        format::TEXT => {
            let kind = objects.type_of(base).unwrap_or(Type::String);
            let value = str::from_utf8(payload)
                .ok()
                .and_then(|text| Value::from_text(kind, text));
            value.map(single).ok_or(PayloadError::Value(base, kind))
        }
        format::OPAQUE => Ok(single(Value::Opaque(payload.to_vec()))),
        format::CBOR => senml::decode_cbor_value(payload).map(single),
        format::TLV | format::DRAFT_TLV => tlv::decode(base, payload, objects),
        format::SENML_JSON => senml::decode_json(payload),
        format::SENML_CBOR => senml::decode_cbor(payload),
        format::JSON | format::DRAFT_JSON => senml::decode_legacy_json(base, payload, objects),
        other => Err(PayloadError::Format(other)),
    }
}

/// Encodes the payload of a request to `base`.
///
/// # Errors
/// If the format is unknown or cannot hold these records, or a record is not below `base`.
pub fn encode(format: u32, base: Path, records: &[Record]) -> Result<Vec<u8>, PayloadError> {
    let is_outside =
        |record: &&Record| record.path.ids().len() < 3 || !record.path.starts_with(base);
    if let Some(record) = records.iter().find(is_outside) {
        return Err(PayloadError::Path(record.path.to_string()));
    }
    match (format, records) {
        (format::TEXT, [one]) if one.path == base => Ok(one.value.to_text().into_bytes()),
        (
            format::OPAQUE,
            [
                Record {
                    path,
                    value: Value::Opaque(bytes),
                    ..
                },
            ],
        ) if *path == base => Ok(bytes.clone()),
        (format::TEXT | format::OPAQUE, _) => Err(PayloadError::Malformed(
            "text holds one resource, and opaque one opaque resource",
        )),
        (format::TLV, _) => tlv::encode(base, records),
        (format::SENML_JSON, _) => Ok(senml::encode_json(records)),
        (format::SENML_CBOR, _) => Ok(senml::encode_cbor(records)),
        (other, _) => Err(PayloadError::Format(other)),
    }
}

fn push(records: &mut Vec<Record>, record: Record) -> Result<(), PayloadError> {
    if records.len() == RECORDS_MAX {
        return Err(PayloadError::TooMany);
    }
    records.push(record);
    Ok(())
}
