//! What the Protobuf and Avro codecs share: varints, numbers and errors.

use core::fmt::Display;

use shard_rules::{Buffer, EvalError, Value};

use crate::limits::{DATA_DEPTH_MAX, MESSAGE_CHARACTERS_MAX};

pub(crate) type Result<T, E = EvalError> = core::result::Result<T, E>;

pub(crate) type Bytes<'c, 'a> = Buffer<'c, 'a, u8>;

/// The error for data that does not conform to its schema.
pub(crate) fn invalid(problem: impl Display) -> EvalError {
    EvalError::Format(abridged(problem).into())
}

/// Shortens a long message by cutting out its middle.
pub(crate) fn abridged(message: impl Display) -> String {
    let message = message.to_string();
    match message.char_indices().nth(MESSAGE_CHARACTERS_MAX) {
        // The end names the cause.
        Some(_) => {
            let half = MESSAGE_CHARACTERS_MAX / 2 - 3;
            let start = &message[..message.floor_char_boundary(half)];
            let end = &message[message.ceil_char_boundary(message.len() - half)..];
            format!("{start} ... {end}")
        }
        None => message,
    }
}

pub(crate) fn expected(what: &str, found: Value<'_>) -> EvalError {
    invalid(format_args!("expected {what}, found {}", found.kind()))
}

/// Adds the field in which an error occurred.
pub(crate) fn in_field(name: &str) -> impl Fn(EvalError) -> EvalError {
    move |error| match error {
        EvalError::Format(problem) => invalid(format_args!("field `{name}`: {problem}")),
        error => error,
    }
}

/// The depth of the content of a container at `depth`.
pub(crate) fn deeper(depth: usize) -> Result<usize> {
    let problem = format_args!("the data is nested more than {DATA_DEPTH_MAX} levels deep");
    let allowed = (depth < DATA_DEPTH_MAX).then_some(depth + 1);
    allowed.ok_or_else(|| invalid(problem))
}

pub(crate) fn take<'a>(rest: &mut &'a [u8], length: u64) -> Result<&'a [u8]> {
    let taken = usize::try_from(length).ok();
    let taken = taken.and_then(|length| rest.split_off(..length));
    taken.ok_or_else(|| invalid("the data ends too early"))
}

pub(crate) fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N]> {
    let mut array = [0; N];
    array.copy_from_slice(take(rest, N as u64)?);
    Ok(array)
}

pub(crate) fn take_varint(rest: &mut &[u8]) -> Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let [byte] = take_array(rest)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(invalid("a varint is longer than 10 bytes"))
}

pub(crate) fn write_varint(out: &mut Bytes<'_, '_>, mut number: u64) -> Result<()> {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80)?;
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0])
}

pub(crate) const fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

pub(crate) const fn unzigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

/// A float. Rules have only finite ones, so the others are named as in EMQX.
pub(crate) fn from_float(number: f64) -> Value<'static> {
    match number {
        f64::INFINITY => "infinity".into(),
        f64::NEG_INFINITY => "-infinity".into(),
        _ if number.is_nan() => "nan".into(),
        _ => Value::Float(number),
    }
}

pub(crate) fn to_f64(value: Value<'_>) -> Result<f64> {
    match value {
        Value::String(b"infinity") => Ok(f64::INFINITY),
        Value::String(b"-infinity") => Ok(f64::NEG_INFINITY),
        Value::String(b"nan") => Ok(f64::NAN),
        _ => value.as_float().ok_or_else(|| expected("a number", value)),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the nearest is wanted")]
pub(crate) fn to_f32(value: Value<'_>) -> Result<f32> {
    let wide = to_f64(value)?;
    let narrow = wide as f32;
    let fits = narrow.is_finite() == wide.is_finite();
    fits.then_some(narrow)
        .ok_or_else(|| invalid(format_args!("{wide:?} is out of range")))
}

pub(crate) fn to_integer<T: TryFrom<i128>>(value: Value<'_>) -> Result<T> {
    let Value::Integer(number) = value else {
        return Err(expected("an integer", value));
    };
    T::try_from(number).map_err(|_| invalid(format_args!("{number} is out of range")))
}

pub(crate) fn to_bytes(value: Value<'_>) -> Result<&[u8]> {
    match value {
        Value::String(bytes) => Ok(bytes),
        _ => Err(expected("a string", value)),
    }
}

pub(crate) fn to_text(value: Value<'_>) -> Result<&str> {
    str::from_utf8(to_bytes(value)?).map_err(|_| invalid("the string is not valid UTF-8"))
}

pub(crate) fn to_array(value: Value<'_>) -> Result<&[Value<'_>]> {
    match value {
        Value::Array(items) => Ok(items),
        _ => Err(expected("an array", value)),
    }
}

pub(crate) fn to_map(value: Value<'_>) -> Result<&[(&[u8], Value<'_>)]> {
    match value {
        Value::Map(entries) => Ok(entries),
        _ => Err(expected("a map", value)),
    }
}
