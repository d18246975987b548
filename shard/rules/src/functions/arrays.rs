//! Functions on arrays.

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;
use crate::operators::identical;

pub(super) const GROUP: Group = Group {
    title: "Arrays",
    introduction: "Positions in arrays count from 1. Unlike a path, a function fails if the \
        element does not exist.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "length(array)",
        "The number of elements.",
        "length([5, 6, 7])",
        |call| Ok(Value::count(call.array(0)?.len())),
    ),
    function(
        "nth(n, array)",
        "The element at position `n`.",
        "nth(2, [5, 6, 7])",
        |call| element(call, call.array(1)?.get(call.position(0)?)),
    ),
    function(
        "first(array)",
        "The first element.",
        "first([5, 6, 7])",
        |call| element(call, call.array(0)?.first()),
    ),
    function(
        "last(array)",
        "The last element.",
        "last([5, 6, 7])",
        |call| element(call, call.array(0)?.last()),
    ),
    function(
        "sublist([start, ]length, array)",
        "At most `length` elements from position `start` (1) on.",
        "sublist(2, 5, [5, 6, 7])",
        sublist,
    ),
    function(
        "contains(value, array)",
        "Whether an element equals the value and has its type.",
        "contains(6, [5, 6, 7])",
        contains,
    ),
];

fn element<'a>(call: &Call<'a>, found: Option<&Value<'a>>) -> Result<Value<'a>> {
    let missing = || call.invalid("the array has no such element");
    found.copied().ok_or_else(missing)
}

fn sublist<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let start = if call.has(2) { call.position(0)? } else { 0 };
    let length = call.size(call.last() - 1)?;
    let rest = call.array(call.last())?.get(start..).unwrap_or_default();
    Ok(Value::Array(&rest[..length.min(rest.len())]))
}

fn contains<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    for element in call.array(1)? {
        if identical(call.cx, &call.value(0), element)? {
            return Ok(true.into());
        }
    }
    Ok(false.into())
}
