//! Functions that test types and choose among undefined values.

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;

pub(super) const GROUP: Group = Group {
    title: "Types and undefined values",
    introduction: "These functions convert nothing. JSON's `null` is a defined value.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "is_null(value)",
        "Whether the value is undefined.",
        "is_null(payload.missing)",
        |call| Ok((!call.value(0).is_defined()).into()),
    ),
    function(
        "is_not_null(value)",
        "Whether the value is defined.",
        "is_not_null(json_decode('null'))",
        |call| Ok(call.value(0).is_defined().into()),
    ),
    function(
        "is_null_var(value)",
        "Whether the value is undefined or `null`.",
        "is_null_var(json_decode('null'))",
        |call| Ok(matches!(call.value(0), Value::Undefined | Value::Null).into()),
    ),
    function(
        "is_not_null_var(value)",
        "Whether the value is defined and not `null`.",
        "is_not_null_var(0)",
        |call| Ok((!matches!(call.value(0), Value::Undefined | Value::Null)).into()),
    ),
    function(
        "is_bool(value)",
        "Whether the value is a boolean.",
        "is_bool('true')",
        |call| Ok(matches!(call.value(0), Value::Bool(_)).into()),
    ),
    function(
        "is_int(value)",
        "Whether the value is an integer.",
        "is_int(2.0)",
        |call| Ok(matches!(call.value(0), Value::Integer(_)).into()),
    ),
    function(
        "is_float(value)",
        "Whether the value is a float.",
        "is_float(2.0)",
        |call| Ok(matches!(call.value(0), Value::Float(_)).into()),
    ),
    function(
        "is_num(value)",
        "Whether the value is an integer or a float.",
        "is_num('2')",
        |call| Ok(call.value(0).as_float().is_some().into()),
    ),
    function(
        "is_str(value)",
        "Whether the value is a string.",
        "is_str(payload)",
        |call| Ok(matches!(call.value(0), Value::String(_)).into()),
    ),
    function(
        "is_array(value)",
        "Whether the value is an array.",
        "is_array([1, 2])",
        |call| Ok(matches!(call.value(0), Value::Array(_)).into()),
    ),
    function(
        "is_map(value)",
        "Whether the value is a map.",
        "is_map(flags)",
        |call| Ok(matches!(call.value(0), Value::Map(_)).into()),
    ),
    function(
        "is_empty(value)",
        "Whether an array, a map or the JSON text of a map is empty. True for `''`.",
        "is_empty('{}')",
        is_empty,
    ),
    function("null()", "The undefined value.", "null()", |_| {
        Ok(Value::Undefined)
    }),
    function(
        "coalesce(values[, fallback])",
        "The first defined value of two arguments, or of one array.",
        "coalesce(payload.missing, 0)",
        |call| first(call, Value::is_defined),
    ),
    function(
        "coalesce_ne(values[, fallback])",
        "Like `coalesce`, but also skips empty strings.",
        "coalesce_ne('', 'unknown')",
        |call| {
            first(call, |value| {
                !matches!(value, Value::Undefined | Value::String([]))
            })
        },
    ),
];

fn is_empty<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    Ok(Value::Bool(match call.value(0) {
        Value::Array(items) => items.is_empty(),
        Value::String([]) => true,
        _ => call.map(0)?.is_empty(),
    }))
}

fn first<'a>(call: &Call<'a>, is_wanted: fn(&Value<'a>) -> bool) -> Result<Value<'a>> {
    let values = if call.has(1) {
        call.arguments
    } else {
        call.array(0)?
    };
    call.cx.step(values.len())?;
    Ok(values.iter().copied().find(is_wanted).unwrap_or_default())
}
