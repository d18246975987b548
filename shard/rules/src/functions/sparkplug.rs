//! What Sparkplug B adds to Protobuf: aliases, Base64, and maps for parallel arrays.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::Call;
use crate::aliases::Names;
use crate::error::Result;
use crate::input::{Column, read};
use crate::limits::VALUE_DEPTH_MAX;
use crate::path::{Place, put};
use crate::{EvalError, EventKind, Value};

/// Steps for storing one alias.
const ALIAS_COST: usize = 4;

/// The result of `decode`, with the names of aliased metrics added and, if `base64`, each
/// `bytes_value` encoded. A birth certificate's aliases are remembered.
pub(super) fn decoded<'a>(
    call: &Call<'a>,
    decode: impl FnOnce() -> Result<Value<'a>>,
    base64: bool,
) -> Result<Value<'a>> {
    let cx = call.cx;
    let mut aliases = cx.aliases.borrow_mut();
    let (payload, names) = match sender(call)? {
        Some((b"NDATA" | b"DDATA", owner)) => (decode()?, aliases.names(owner)),
        Some((b"NBIRTH" | b"DBIRTH", owner)) if !call.has(1) || call.bytes(1)? == b"Payload" => {
            // If this one cannot be decoded, the previous one would give wrong names.
            aliases.replace(owner, Names::new());
            let payload = decode()?;
            aliases.replace(owner, declared_aliases(call, payload)?);
            (payload, None)
        }
        _ => (decode()?, None),
    };
    update(call, payload, "metrics", |metrics| {
        each(call, metrics, |mut metric| {
            if !metric.member(b"name").is_defined()
                && let Some(name) = alias(metric).and_then(|alias| names?.get(&alias))
            {
                let name = Value::String(cx.copy(name)?);
                metric = put(cx, metric, &[Place::Key(b"name")], name)?;
            }
            update(call, metric, "bytes_value", |value| match value {
                Value::String(bytes) if base64 => {
                    Ok(Value::String(cx.copy(STANDARD.encode(bytes).as_bytes())?))
                }
                value => Ok(value),
            })
        })
    })
}

/// The first argument with each `bytes_value` decoded from Base64.
pub(super) fn with_raw_bytes<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let raw = |value| {
        let Value::String(text) = value else {
            return Ok(value);
        };
        call.cx.read(text.len())?;
        let invalid = |_| call.invalid("`bytes_value` is not Base64");
        let bytes = STANDARD.decode(text).map_err(invalid)?;
        Ok(Value::String(call.cx.copy(&bytes)?))
    };
    update(call, call.value(0), "metrics", |metrics| {
        each(call, metrics, |metric| {
            update(call, metric, "bytes_value", raw)
        })
    })
}

pub(super) fn zip_kvs<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    update(call, Value::Map(call.map(0)?), "metrics", |metrics| {
        each(call, metrics, |metric| {
            let metric = update(call, metric, "properties", |set| properties(call, set, 0))?;
            update(call, metric, "dataset_value", |set| {
                zip(call, set.member(b"columns"), set.member(b"rows"), Ok)
            })
        })
    })
}

/// The message type in the topic, and `group/node` or `group/node/device`.
///
/// `None` for events other than publishes and source messages: only those are seen in order, and on
/// the same shard as the sender's birth certificate.
fn sender<'a>(call: &Call<'a>) -> Result<Option<(&'a [u8], &'a [u8])>> {
    let (EventKind::Publish | EventKind::Source, Value::String(topic)) =
        (call.cx.event.kind(), read(call.cx, Column::Topic)?)
    else {
        return Ok(None);
    };
    let mut levels = topic.splitn(4, |&byte| byte == b'/');
    let [Some(b"spBv1.0"), Some(group), Some(kind), Some(rest)] = [(); 4].map(|()| levels.next())
    else {
        return Ok(None);
    };
    let mut owner = call.buffer();
    for part in [group, b"/", rest] {
        owner.extend(part)?;
    }
    Ok(Some((kind, owner.finish())))
}

fn declared_aliases(call: &Call<'_>, payload: Value<'_>) -> Result<Names> {
    let mut names = Names::new();
    if let Value::Array(metrics) = payload.member(b"metrics") {
        call.cx.step(ALIAS_COST * metrics.len())?;
        for metric in metrics {
            if let (Some(alias), Value::String(name)) = (alias(*metric), metric.member(b"name")) {
                names.insert(alias, name.into());
            }
        }
    }
    Ok(names)
}

fn alias(metric: Value<'_>) -> Option<u64> {
    match metric.member(b"alias") {
        Value::Integer(alias) => alias.try_into().ok(),
        _ => None,
    }
}

/// Converts a property set, and those nested in it, from parallel arrays to a map.
fn properties<'a>(call: &Call<'a>, set: Value<'a>, depth: usize) -> Result<Value<'a>> {
    if depth > VALUE_DEPTH_MAX {
        return Err(EvalError::Depth);
    }
    let nested = |set| properties(call, set, depth + 3);
    zip(call, set.member(b"keys"), set.member(b"values"), |value| {
        let value = update(call, value, "propertyset_value", nested)?;
        update(call, value, "propertysets_value", |list| {
            each(call, list.member(b"propertyset"), nested)
        })
    })
}

/// A map of as many pairs as both arrays have.
fn zip<'a>(
    call: &Call<'a>,
    keys: Value<'a>,
    values: Value<'a>,
    change: impl Fn(Value<'a>) -> Result<Value<'a>>,
) -> Result<Value<'a>> {
    let mut entries = call.buffer();
    if let (Value::Array(keys), Value::Array(values)) = (keys, values) {
        for (key, value) in keys.iter().zip(values) {
            let Value::String(key) = *key else {
                return Err(call.invalid("a key or a column name is not a string"));
            };
            call.cx.step(1)?;
            call.cx.read(key.len())?;
            entries.push((key, change(*value)?))?;
        }
    }
    Ok(Value::map(entries.finish()))
}

/// `map` with its member `key` changed, if it has one.
fn update<'a>(
    call: &Call<'a>,
    map: Value<'a>,
    key: &'static str,
    change: impl FnOnce(Value<'a>) -> Result<Value<'a>>,
) -> Result<Value<'a>> {
    match map.member(key.as_bytes()) {
        Value::Undefined => Ok(map),
        old => put(call.cx, map, &[Place::Key(key.as_bytes())], change(old)?),
    }
}

/// `array` with each element changed, if it is an array.
fn each<'a>(
    call: &Call<'a>,
    array: Value<'a>,
    change: impl Fn(Value<'a>) -> Result<Value<'a>>,
) -> Result<Value<'a>> {
    let Value::Array(items) = array else {
        return Ok(array);
    };
    call.cx.step(items.len())?;
    let items = call.cx.copy(items)?;
    for item in &mut *items {
        *item = change(*item)?;
    }
    Ok(Value::Array(items))
}
