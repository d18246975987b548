//! The functions that need [`Formats`](crate::Formats): schemas, Sparkplug B and jq.

use core::time::Duration;

use super::{Call, Function, Group, function, sparkplug};
use crate::error::Result;
use crate::{EvalError, Formats, JsonError, SchemaRef, Value};

pub(super) const GROUP: Group = Group {
    title: "Schemas, Sparkplug B and jq",
    introduction: "[Payload formats](schemas.md) describes these in full. `message` is \
        a Protobuf message type. The examples use the Protobuf schema `demo`, which is \
        `syntax = \"proto3\"; message Reading { int32 t = 1; }`.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "schema_decode(schema, bytes[, message])",
        "Decodes Protobuf or Avro, or decodes and validates JSON.",
        "schema_decode('demo', hexstr2bin('0829'), 'Reading')",
        |call| decode(call, named_schema(call)?, 1),
    ),
    function(
        "schema_encode(schema, value[, message])",
        "Encodes a value as Protobuf or Avro, or validates it and encodes it as JSON.",
        "bin2hexstr(schema_encode('demo', map_put('t', 41, map_new()), 'Reading'))",
        |call| encode(call, named_schema(call)?, call.value(1)),
    ),
    function(
        "schema_check(schema, data[, message])",
        "Whether a string can be decoded, or another value can be encoded.",
        "schema_check('demo', hexstr2bin('08'), 'Reading')",
        check,
    ),
    function(
        "spb_decode(bytes[, message])",
        "Decodes a Sparkplug B payload, and adds the names of aliased metrics. `bytes_value` is \
         Base64.",
        "spb_decode(hexstr2bin('12050A017450291807'))",
        |call| sparkplug::decoded(call, || decode(call, sparkplug_schema(call)?, 0), true),
    ),
    function(
        "spb_encode(value[, message])",
        "Encodes a Sparkplug B payload. `bytes_value` is Base64.",
        "bin2hexstr(spb_encode(map_put('seq', 7, map_new())))",
        |call| {
            encode(
                call,
                sparkplug_schema(call)?,
                sparkplug::with_raw_bytes(call)?,
            )
        },
    ),
    function(
        "sparkplug_decode(bytes[, message])",
        "Like `spb_decode`, but `bytes_value` is binary.",
        "sparkplug_decode(hexstr2bin('1807'))",
        |call| sparkplug::decoded(call, || decode(call, sparkplug_schema(call)?, 0), false),
    ),
    function(
        "sparkplug_encode(value[, message])",
        "Like `spb_encode`, but `bytes_value` is binary.",
        "bin2hexstr(sparkplug_encode(map_put('seq', 7, map_new())))",
        |call| encode(call, sparkplug_schema(call)?, call.value(0)),
    ),
    function(
        "spb_zip_kvs(decoded)",
        "Turns the `keys` and `values` of property sets, and the `columns` and `rows` of data \
         sets, into maps.",
        r#"spb_zip_kvs('{"metrics": [{"properties": {"keys": ["a"], "values": [1]}}]}')"#,
        sparkplug::zip_kvs,
    ),
    function(
        "jq(program, input[, milliseconds])",
        "An array of all results of a jq program. A string input is JSON text.",
        "jq('.msg, length', payload)",
        jq,
    ),
];

fn formats<'a>(call: &Call<'a>) -> Result<&'a dyn Formats> {
    let formats = call.cx.environment.formats;
    formats.ok_or_else(|| call.invalid("payload formats are not available here"))
}

fn named_schema<'a>(call: &Call<'a>) -> Result<SchemaRef<'a>> {
    Ok(SchemaRef {
        name: Some(call.text(0)?),
        message: call.has(2).then(|| call.text(2)).transpose()?,
    })
}

fn sparkplug_schema<'a>(call: &Call<'a>) -> Result<SchemaRef<'a>> {
    let message = call.has(1).then(|| call.text(1)).transpose()?;
    Ok(SchemaRef {
        name: None,
        message: message.or(Some("Payload")),
    })
}

fn decode<'a>(call: &Call<'a>, schema: SchemaRef<'_>, at: usize) -> Result<Value<'a>> {
    let decoded = formats(call)?.decode(call.cx, schema, call.bytes(at)?);
    decoded.map_err(|error| with_function_name(call, error))
}

fn encode<'a>(call: &Call<'a>, schema: SchemaRef<'_>, value: Value<'a>) -> Result<Value<'a>> {
    match formats(call)?.encode(call.cx, schema, value) {
        Ok(bytes) => Ok(Value::String(bytes)),
        Err(error) => Err(with_function_name(call, error)),
    }
}

fn check<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let result = match call.value(1) {
        Value::String(_) => decode(call, named_schema(call)?, 1),
        value => encode(call, named_schema(call)?, value),
    };
    match result {
        Ok(_) => Ok(true.into()),
        Err(EvalError::Format(_) | EvalError::Json(JsonError::Syntax { .. })) => Ok(false.into()),
        Err(error) => Err(error),
    }
}

fn jq<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let program = call.text(0)?;
    let input = match call.value(1) {
        Value::String(_) => crate::json::standardized(call.cx, call.bytes(1)?)?,
        value => call.cx.to_json(&value)?,
    };
    let timeout = call.has(2).then(|| call.size(2)).transpose()?;
    let timeout = timeout.map(|milliseconds| Duration::from_millis(milliseconds as u64));
    match formats(call)?.jq(program, input, timeout) {
        Ok(json) => call.cx.parse_json(call.cx.copy(&json)?),
        Err(problem) => Err(with_function_name(call, EvalError::Format(problem.into()))),
    }
}

/// Puts the function's name before a message.
fn with_function_name(call: &Call<'_>, error: EvalError) -> EvalError {
    let name = call.function.name();
    match error {
        EvalError::Format(problem) => EvalError::Format(format!("{name}: {problem}").into()),
        EvalError::Schema(problem) => EvalError::Schema(format!("{name}: {problem}").into()),
        error => error,
    }
}
