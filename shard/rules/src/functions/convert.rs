//! Functions that convert between types.

use super::{Call, Function, Group, function};
use crate::Value;
use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;
use crate::json::write_text;

pub(super) const GROUP: Group = Group {
    title: "Type conversion",
    introduction: "Numeric strings may have a sign, leading zeros, a fraction and an exponent.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "str(value)",
        "The value as text. A float gets at most 10 decimals, or below 0.001 at most 15 \
         significant digits; a map or an array becomes JSON.",
        "str(2 / 3)",
        |call| str_of(call, 0).map(Value::String),
    ),
    function(
        "str_utf8(value)",
        "The same as `str`.",
        "str_utf8([1, 'a'])",
        |call| str_of(call, 0).map(Value::String),
    ),
    function(
        "str_utf16_le(value)",
        "The result of `str`, encoded as UTF-16 little-endian.",
        "bin2hexstr(str_utf16_le('ok'))",
        str_utf16_le,
    ),
    function(
        "bool(value)",
        "A boolean from 0, 1, `'false'`, `'true'` or a boolean.",
        "bool(1)",
        bool,
    ),
    function(
        "int(value)",
        "An integer from a number, a numeric string or a boolean, rounded down.",
        "int('-2.5')",
        int,
    ),
    function(
        "float(value[, decimals])",
        "A float from a number or a numeric string, rounded to 0 to 253 decimals.",
        "float('2.71828', 2)",
        float,
    ),
    function(
        "float2str(number, decimals)",
        "The number as text with at most 0 to 253 decimals, without trailing zeros.",
        "float2str(2.5, 4)",
        float2str,
    ),
    function(
        "map(value)",
        "A map from the JSON text of an object, or from a map.",
        "map(payload)",
        |call| call.map(0).map(Value::Map),
    ),
];

/// The decimals of a float in `str`.
const STR_DECIMALS: usize = 10;

/// Below this magnitude, `str` counts significant digits instead.
const SMALL: f64 = 1e-3;

/// The significant digits that any float keeps.
const SMALL_DIGITS: usize = f64::DIGITS as usize;

/// Printing a float with a given precision is slow; it is charged as this many steps.
const DECIMALS_STEPS: usize = 16;

/// Appends what `str` makes of `value`.
pub(crate) fn write_str(out: &mut Buffer<'_, '_, u8>, value: &Value<'_>) -> Result<()> {
    match value {
        Value::Float(number) if *number != 0.0 && number.abs() < SMALL => {
            let scaled = core::iter::successors(Some(number.abs()), |it| Some(it * 10.0));
            let zeros = scaled.take_while(|it| *it < 0.1).count();
            write_decimals(out, *number, zeros + SMALL_DIGITS)
        }
        Value::Float(number) => write_decimals(out, *number, STR_DECIMALS),
        _ => write_text(out, value),
    }
}

/// The boolean that `value` stands for.
pub(crate) fn boolean(value: Value<'_>) -> Option<bool> {
    match value {
        Value::Bool(value) => Some(value),
        Value::Integer(1) | Value::Float(1.0) | Value::String(b"true") => Some(true),
        Value::Integer(0) | Value::Float(0.0) | Value::String(b"false") => Some(false),
        _ => None,
    }
}

/// Appends `number` rounded to `decimals` places, with at least one of them if any are asked for.
fn write_decimals(out: &mut Buffer<'_, '_, u8>, number: f64, decimals: usize) -> Result<()> {
    let mut digits = rounded(out.context, number, decimals)?;
    while decimals > 0 && digits.ends_with(b"0") && !digits.ends_with(b".0") {
        digits = &digits[..digits.len() - 1];
    }
    out.extend(digits)
}

/// `number` with exactly `decimals` places. A tie rounds away from zero, as in EMQX.
fn rounded<'a>(cx: &Context<'a>, number: f64, decimals: usize) -> Result<&'a [u8]> {
    cx.step(DECIMALS_STEPS + decimals)?;
    // Formatting rounds a tie to even. A tie is an odd multiple of 2^-(decimals + 1).
    let scaled = number * 2_f64.powi(i32::try_from(decimals + 1).unwrap_or(i32::MAX));
    let is_tie = (scaled % 2.0).abs().total_cmp(&1.0).is_eq();
    let nudged = number.abs().next_up().copysign(number);
    // With very few bits to spare, the next float is more than one decimal place away.
    let has_room =
        (nudged - number).abs() * 10_f64.powi(i32::try_from(decimals).unwrap_or(0)) < 0.5;
    let number = if is_tie && has_room { nudged } else { number };
    let mut text = Buffer::new(cx);
    write!(text, "{number:.decimals$}")?;
    Ok(text.finish())
}

fn str_of<'a>(call: &Call<'a>, at: usize) -> Result<&'a [u8]> {
    if let Value::String(_) = call.value(at) {
        return call.bytes(at);
    }
    let mut text = call.buffer();
    write_str(&mut text, &call.value(at))?;
    Ok(text.finish())
}

fn str_utf16_le<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let text = str::from_utf8(str_of(call, 0)?);
    let text = text.map_err(|_| call.invalid("the string is not valid UTF-8"))?;
    let mut bytes = call.buffer();
    for unit in text.encode_utf16() {
        bytes.extend(&unit.to_le_bytes())?;
    }
    Ok(bytes.into())
}

fn bool<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let wrong = || call.wrong(0, "a boolean, 0, 1, 'true' or 'false'");
    boolean(call.value(0)).map(Value::Bool).ok_or_else(wrong)
}

fn int<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    if let Value::Bool(value) = call.value(0) {
        return Ok(u8::from(value).into());
    }
    super::math::to_integer(call, numeric(call)?, f64::floor)
}

fn float<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut number = numeric(call)?.as_float();
    if let Some(exact) = number.filter(|_| call.has(1)) {
        let digits = rounded(call.cx, exact, decimals(call)?)?;
        number = Value::parse_number(digits).and_then(|value| value.as_float());
    }
    call.float(number.unwrap_or(f64::NAN))
}

fn float2str<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut text = call.buffer();
    write_decimals(&mut text, call.number(0)?, decimals(call)?)?;
    Ok(text.into())
}

/// The first argument as an integer or a float.
fn numeric<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let number = match call.value(0) {
        Value::String(_) => Value::parse_number(call.bytes(0)?),
        other => other.as_float().map(|_| other),
    };
    number.ok_or_else(|| call.wrong(0, "a number or a numeric string"))
}

fn decimals(call: &Call<'_>) -> Result<usize> {
    let decimals = Some(call.size(1)?).filter(|&decimals| decimals <= 253);
    decimals.ok_or_else(|| call.wrong(1, "253 or less"))
}
