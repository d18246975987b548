//! Functions on maps.

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;
use crate::limits::PATH_STEPS_MAX;
use crate::path::{Cursor, Place, put};

pub(super) const GROUP: Group = Group {
    title: "Maps",
    introduction: "A map argument may also be the JSON text of an object. Keys are in ascending \
        order.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function("map_new()", "An empty map.", "map_new()", |_| {
        Ok(Value::Map(&[]))
    }),
    function(
        "map_get(path, map[, default])",
        "The value at a key, or at a path of keys with dots between them. If there is none, \
         `default` or undefined.",
        "map_get('unit', payload, 'C')",
        |call| lookup(call, dotted(call)?),
    ),
    function(
        "map_put(path, value, map)",
        "A copy of the map with `value` at a key, or at a path of keys with dots between them.",
        "map_put('a.b', 1, map_new())",
        |call| insert(call, dotted(call)?),
    ),
    function(
        "mget(keys, map[, default])",
        "Like `map_get`, for one literal key or an array of nested keys.",
        "mget(['msg'], payload)",
        |call| lookup(call, listed(call)?),
    ),
    function(
        "mput(keys, value, map)",
        "Like `map_put`, for one literal key or an array of nested keys.",
        "mput('a.b', 1, map_new())",
        |call| insert(call, listed(call)?),
    ),
    function(
        "map_size(map)",
        "The number of keys.",
        "map_size(flags)",
        |call| Ok(Value::count(call.map(0)?.len())),
    ),
    function("map_keys(map)", "The keys.", "map_keys(flags)", |call| {
        call.cx
            .array(call.map(0)?.iter().map(|entry| entry.0.into()))
    }),
    function(
        "map_values(map)",
        "The values.",
        "map_values(flags)",
        |call| call.cx.array(call.map(0)?.iter().map(|entry| entry.1)),
    ),
    function(
        "map_to_entries(map)",
        "An array with a map of `key` and `value` for each member.",
        "map_to_entries(payload)",
        map_to_entries,
    ),
];

/// The keys in the first argument, which has dots between them.
fn dotted<'a>(call: &Call<'a>) -> Result<&'a [Place<'a>]> {
    let keys = call.bytes(0)?.split(|&byte| byte == b'.');
    path(call, keys.map(Value::String))
}

/// The keys in the first argument, which is one key or an array of them.
fn listed<'a>(call: &Call<'a>) -> Result<&'a [Place<'a>]> {
    match call.value(0) {
        Value::Array(keys) => path(call, keys.iter().copied()),
        key => path(call, [key].into_iter()),
    }
}

fn path<'a>(call: &Call<'a>, keys: impl Iterator<Item = Value<'a>>) -> Result<&'a [Place<'a>]> {
    let mut path = call.buffer();
    for (at, key) in keys.enumerate() {
        if at == PATH_STEPS_MAX {
            return Err(call.invalid("the path has too many keys"));
        }
        let key = match key {
            Value::Integer(number) => call.cx.format(format_args!("{number}"))?,
            key => key,
        };
        let Value::String(key) = key else {
            return Err(call.wrong(0, "a key or an array of keys"));
        };
        path.push(Place::Key(key))?;
    }
    Ok(path.finish())
}

/// The value at `path`, or the default if a level is missing or is not a map.
fn lookup<'a>(call: &Call<'a>, path: &[Place<'a>]) -> Result<Value<'a>> {
    let mut cursor = Cursor::Value(call.value(1));
    for place in path {
        if let Place::Key(key) = place {
            cursor.key(call.cx, key)?;
        }
    }
    let found = Some(cursor.value(call.cx)?).filter(Value::is_defined);
    Ok(found.unwrap_or(call.value(2)))
}

fn insert<'a>(call: &Call<'a>, path: &[Place<'a>]) -> Result<Value<'a>> {
    put(call.cx, Value::Map(call.map(2)?), path, call.value(1))
}

fn map_to_entries<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut entries = call.buffer();
    for &(key, value) in call.map(0)? {
        entries.push(call.cx.map([("key", key.into()), ("value", value)])?)?;
    }
    Ok(Value::Array(entries.finish()))
}
