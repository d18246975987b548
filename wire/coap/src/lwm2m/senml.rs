//! `SenML` in JSON and CBOR (RFC 8428), and the JSON format of `LwM2M` 1.0 from which it derives.

use std::convert::Infallible;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use minicbor::data::Type as Cbor;
use minicbor::{Decoder, Encoder};
use serde_json::{Map, Value as Json};

use super::{Objects, Path, PayloadError, Record, Type, Value, push};

const INVALID_CBOR: PayloadError = PayloadError::Malformed("invalid CBOR");
const INVALID_JSON: PayloadError = PayloadError::Malformed("expected a JSON array of records");
const INVALID_FIELD: PayloadError = PayloadError::Malformed("a SenML field has the wrong type");

/// The CBOR labels of RFC 8428, section 6, and their JSON names.
const LABELS: [(i64, &str); 9] = [
    (-2, "bn"),
    (-3, "bt"),
    (-5, "bv"),
    (0, "n"),
    (2, "v"),
    (3, "vs"),
    (4, "vb"),
    (6, "t"),
    (8, "vd"),
];

/// Decodes a `SenML` pack (a list of records). A base field applies to its record and all later ones.
#[derive(Default)]
struct Pack {
    base_name: String,
    base_time: Option<f64>,
    base_value: Option<f64>,
    name: String,
    time: Option<f64>,
    value: Option<Value>,
    records: Vec<Record>,
}

impl Pack {
    fn field(&mut self, label: &str, value: Value) -> Result<(), PayloadError> {
        let number = |value: &Value| value.to_json().as_f64().ok_or(INVALID_FIELD);
        match (label, value) {
            // A path has at most 24 characters; the bound keeps each record's work small.
            ("bn", Value::String(name)) if name.len() <= 64 => self.base_name = name,
            ("n", Value::String(name)) => self.name = name,
            ("bt", value) => self.base_time = Some(number(&value)?),
            ("bv", value) => self.base_value = Some(number(&value)?),
            ("t", value) => self.time = Some(number(&value)?),
            ("v", value @ (Value::Integer(_) | Value::Unsigned(_) | Value::Float(_))) => {
                self.value = Some(value);
            }
            ("vs", value @ Value::String(_))
            | ("vb", value @ Value::Boolean(_))
            | ("vd", value @ Value::Opaque(_)) => self.value = Some(value),
            ("vd", Value::String(text)) => {
                // Some devices use the standard alphabet, or padding.
                let text = text
                    .trim_end_matches('=')
                    .replace('+', "-")
                    .replace('/', "_");
                let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| INVALID_FIELD)?;
                self.value = Some(Value::Opaque(bytes));
            }
            ("vlo", Value::String(text)) => {
                self.value = Some(Value::from_text(Type::ObjectLink, &text).ok_or(INVALID_FIELD)?);
            }
            ("bn" | "n" | "v" | "vs" | "vb" | "vd" | "vlo", _) => return Err(INVALID_FIELD),
            _ if label.ends_with('_') => {
                return Err(PayloadError::Malformed("unknown mandatory SenML field"));
            }
            _ => {}
        }
        Ok(())
    }

    fn end_record(&mut self) -> Result<(), PayloadError> {
        let name = std::mem::take(&mut self.name);
        let time = [self.base_time, self.time.take()]
            .into_iter()
            .flatten()
            .reduce(|a, b| a + b);
        let Some(mut value) = self.value.take() else {
            return Ok(());
        };
        if let Some(base) = self.base_value
            && let Some(offset) = value.to_json().as_f64()
        {
            value = Value::Float(base + offset);
        }
        let path = format!("{}{name}", self.base_name).parse()?;
        push(&mut self.records, Record { path, value, time })
    }

    fn json_record(&mut self, record: &Json, rename: fn(&str) -> &str) -> Result<(), PayloadError> {
        for (label, json) in record.as_object().ok_or(INVALID_JSON)? {
            let value = match json {
                Json::String(text) => Some(Value::String(text.clone())),
                Json::Bool(flag) => Some(Value::Boolean(*flag)),
                Json::Number(number) => (number.as_i64().map(Value::Integer))
                    .or_else(|| number.as_u64().map(Value::Unsigned))
                    .or_else(|| number.as_f64().map(Value::Float)),
                Json::Null | Json::Array(_) | Json::Object(_) => None,
            };
            if let Some(value) = value {
                self.field(rename(label), value)?;
            }
        }
        self.end_record()
    }
}

pub(super) fn decode_json(payload: &[u8]) -> Result<Vec<Record>, PayloadError> {
    let records = serde_json::from_slice::<Vec<Json>>(payload).map_err(|_| INVALID_JSON)?;
    let mut pack = Pack::default();
    for record in &records {
        pack.json_record(record, |label| label)?;
    }
    Ok(pack.records)
}

/// Without a base name, names are relative to the path of the request.
pub(super) fn decode_legacy_json(
    base: Path,
    payload: &[u8],
    objects: &Objects,
) -> Result<Vec<Record>, PayloadError> {
    let document = serde_json::from_slice::<Json>(payload).map_err(|_| INVALID_JSON)?;
    let mut pack = Pack::default();
    pack.json_record(&document, |label| label)?;
    if pack.base_name.is_empty() {
        pack.base_name = base.to_string();
    }
    if !pack.base_name.ends_with('/') {
        pack.base_name.push('/');
    }
    for record in document
        .get("e")
        .and_then(Json::as_array)
        .ok_or(INVALID_JSON)?
    {
        pack.json_record(record, |label| match label {
            "sv" => "vs",
            "bv" => "vb",
            "ov" => "vlo",
            other => other,
        })?;
    }
    for record in &mut pack.records {
        if let Value::String(text) = &record.value
            && objects.type_of(record.path) == Some(Type::Opaque)
        {
            let bytes = Value::from_text(Type::Opaque, text);
            record.value = bytes.ok_or(PayloadError::Value(record.path, Type::Opaque))?;
        }
    }
    Ok(pack.records)
}

pub(super) fn decode_cbor(payload: &[u8]) -> Result<Vec<Record>, PayloadError> {
    let mut decoder = Decoder::new(payload);
    let mut pack = Pack::default();
    let mut records = decoder.array().map_err(|_| INVALID_CBOR)?;
    while has_next(&mut decoder, &mut records) {
        let mut fields = decoder.map().map_err(|_| INVALID_CBOR)?;
        while has_next(&mut decoder, &mut fields) {
            let label = scalar(&mut decoder).ok_or(INVALID_CBOR)?;
            let value = scalar(&mut decoder).ok_or(INVALID_CBOR)?;
            if let Value::String(label) = &label {
                pack.field(label, value)?;
            } else if let Some((_, name)) =
                LABELS.iter().find(|(id, _)| label == Value::Integer(*id))
            {
                pack.field(name, value)?;
            }
        }
        pack.end_record()?;
    }
    (decoder.position() == payload.len())
        .then_some(pack.records)
        .ok_or(INVALID_CBOR)
}

pub(super) fn decode_cbor_value(payload: &[u8]) -> Result<Value, PayloadError> {
    let mut decoder = Decoder::new(payload);
    scalar(&mut decoder)
        .filter(|_| decoder.position() == payload.len())
        .ok_or(INVALID_CBOR)
}

/// Counts down a definite length, or consumes the break that ends an indefinite one.
fn has_next(decoder: &mut Decoder<'_>, remaining: &mut Option<u64>) -> bool {
    match remaining {
        Some(0) => false,
        Some(count) => {
            *count -= 1;
            true
        }
        None if matches!(decoder.datatype(), Ok(Cbor::Break)) => {
            decoder.set_position(decoder.position() + 1);
            false
        }
        None => true,
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "all that remains is an integer or an error"
)]
fn scalar(decoder: &mut Decoder<'_>) -> Option<Value> {
    // A time may carry a tag.
    if decoder.datatype().ok()? == Cbor::Tag {
        decoder.tag().ok()?;
    }
    Some(match decoder.datatype().ok()? {
        Cbor::Bool => Value::Boolean(decoder.bool().ok()?),
        Cbor::String => Value::String(decoder.str().ok()?.to_owned()),
        Cbor::Bytes => Value::Opaque(decoder.bytes().ok()?.to_vec()),
        Cbor::F16 | Cbor::F32 => Value::Float(decoder.f32().ok()?.to_string().parse().ok()?),
        Cbor::F64 => Value::Float(decoder.f64().ok()?),
        _ => {
            let number = i128::from(decoder.int().ok()?);
            let signed = i64::try_from(number).map(Value::Integer);
            signed
                .or_else(|_| u64::try_from(number).map(Value::Unsigned))
                .ok()?
        }
    })
}

pub(super) fn encode_json(records: &[Record]) -> Vec<u8> {
    let records = records.iter().map(|record| {
        let (label, value) = match &record.value {
            Value::String(_) => ("vs", record.value.to_json()),
            Value::Boolean(_) => ("vb", record.value.to_json()),
            Value::ObjectLink(..) => ("vlo", record.value.to_json()),
            Value::Opaque(bytes) => ("vd", URL_SAFE_NO_PAD.encode(bytes).into()),
            Value::Integer(_) | Value::Unsigned(_) | Value::Float(_) => {
                ("v", record.value.to_json())
            }
        };
        let fields = [
            ("n".to_owned(), record.path.to_string().into()),
            (label.to_owned(), value),
        ];
        Json::Object(Map::from_iter(fields))
    });
    Json::Array(records.collect()).to_string().into_bytes()
}

pub(super) fn encode_cbor(records: &[Record]) -> Vec<u8> {
    let mut encoder = Encoder::new(Vec::new());
    write_cbor(&mut encoder, records).expect("writing to a vector cannot fail");
    encoder.into_writer()
}

fn write_cbor(
    encoder: &mut Encoder<Vec<u8>>,
    records: &[Record],
) -> Result<(), minicbor::encode::Error<Infallible>> {
    encoder.array(records.len() as u64)?;
    for record in records {
        encoder.map(2)?.u8(0)?.str(&record.path.to_string())?;
        match &record.value {
            Value::Integer(number) => encoder.u8(2)?.i64(*number)?,
            Value::Unsigned(number) => encoder.u8(2)?.u64(*number)?,
            Value::Float(number) => encoder.u8(2)?.f64(*number)?,
            Value::String(text) => encoder.u8(3)?.str(text)?,
            Value::Boolean(flag) => encoder.u8(4)?.bool(*flag)?,
            Value::Opaque(bytes) => encoder.u8(8)?.bytes(bytes)?,
            Value::ObjectLink(..) => encoder.str("vlo")?.str(&record.value.to_text())?,
        };
    }
    Ok(())
}
