//! Functions on dates and times.

mod format;

use jiff::Timestamp;
use jiff::tz::Offset;

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;

pub(super) const GROUP: Group = Group {
    title: "Dates and times",
    introduction: "A `unit` is `'second'` (the default), `'millisecond'`, `'microsecond'` or \
        `'nanosecond'`. An `offset` is `'Z'`, `'local'`, `'+hh:mm'`, `'-hh:mm:ss'`, \
        the same without colons, or seconds. A `format` knows `%Y`, `%m`, `%d`, \
        `%H`, `%M`, `%S`, the fractions `%N`, `%3N` and `%6N`, and the offsets `%z`, \
        `%:z` and `%::z`. `'local'` is the node's current offset, also for times in \
        another season.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "now_timestamp([unit])",
        "The current Unix time.",
        "now_timestamp('millisecond')",
        |call| Ok(in_unit(now_ns(call), unit_ns(call, 0)?)),
    ),
    function(
        "now_rfc3339([unit])",
        "The current local time in RFC 3339 form, with the precision of `unit`.",
        "now_rfc3339()",
        |call| rfc3339(call, now_ns(call), unit_ns(call, 0)?),
    ),
    function(
        "unix_ts_to_rfc3339(time[, unit])",
        "A Unix time as local time in RFC 3339 form.",
        "unix_ts_to_rfc3339(86400500, 'millisecond')",
        unix_ts_to_rfc3339,
    ),
    function(
        "rfc3339_to_unix_ts(text[, unit])",
        "The Unix time of a time in RFC 3339 form.",
        "rfc3339_to_unix_ts('1970-01-02T01:00:00+01:00')",
        rfc3339_to_unix_ts,
    ),
    function(
        "format_date(unit, offset, format[, time])",
        "Formats a Unix time, or the current time.",
        "format_date('second', '+02:00', '%d.%m.%Y %H:%M', 86400)",
        format_date,
    ),
    function(
        "date_to_unix_ts(unit, [offset, ]format, text)",
        "Parses a time, which needs a year, a month and a day. `offset` (UTC) applies if the \
         text has none. Separators are not compared.",
        "date_to_unix_ts('second', '%Y-%m-%d', '1970-01-02')",
        date_to_unix_ts,
    ),
    function(
        "timezone_to_offset_seconds(offset)",
        "The offset in seconds.",
        "timezone_to_offset_seconds('-01:30')",
        |call| Ok(offset(call, 0)?.seconds().into()),
    ),
    function(
        "timezone_to_second(offset)",
        "The same as `timezone_to_offset_seconds`.",
        "timezone_to_second('Z')",
        |call| Ok(offset(call, 0)?.seconds().into()),
    ),
    function(
        "mongo_date([time[, unit]])",
        "A Unix time (by default in milliseconds) or the current time, as a map that the MongoDB \
         action stores as a date.",
        "mongo_date(86400500)",
        mongo_date,
    ),
];

const SECOND_NS: i128 = 1_000_000_000;
const MILLISECOND_NS: i128 = 1_000_000;
const MICROSECOND_NS: i128 = 1000;

fn now_ns(call: &Call<'_>) -> i128 {
    call.cx.environment.now_ns.into()
}

fn unit_ns(call: &Call<'_>, at: usize) -> Result<i128> {
    let units = "'second', 'millisecond', 'microsecond' or 'nanosecond'";
    Ok(match call.choice(at, units)? {
        "second" => SECOND_NS,
        "millisecond" => MILLISECOND_NS,
        "microsecond" => MICROSECOND_NS,
        _ => 1,
    })
}

const fn in_unit(time_ns: i128, unit_ns: i128) -> Value<'static> {
    Value::Integer(time_ns.div_euclid(unit_ns))
}

/// The time in argument number `at`, in nanoseconds, or the current time if it was left out.
fn time_ns(call: &Call<'_>, at: usize, unit_ns: i128) -> Result<i128> {
    if !call.has(at) {
        return Ok(now_ns(call));
    }
    Ok(call.integer(at)?.saturating_mul(unit_ns))
}

fn offset(call: &Call<'_>, at: usize) -> Result<Offset> {
    let seconds = match call.value(at) {
        Value::Integer(seconds) => i32::try_from(seconds).ok(),
        Value::String(b"local") => Some(call.cx.environment.utc_offset_s),
        Value::String(mut text) => format::parse_offset(&mut text).filter(|_| text.is_empty()),
        _ => None,
    };
    let offset = seconds.and_then(|seconds| Offset::from_seconds(seconds).ok());
    offset.ok_or_else(|| call.wrong(at, "a UTC offset such as '+01:00'"))
}

fn formatted<'a>(
    call: &Call<'a>,
    time_ns: i128,
    offset: Offset,
    format: &[u8],
) -> Result<Value<'a>> {
    let range = Timestamp::MIN.as_nanosecond()..=Timestamp::MAX.as_nanosecond();
    let time = range
        .contains(&time_ns)
        .then(|| Timestamp::from_nanosecond(time_ns).ok());
    let time = time
        .flatten()
        .ok_or_else(|| call.invalid("the time is out of range"))?;
    call.cx.step(format.len())?;
    let mut text = call.buffer();
    format::write(
        &mut text,
        format,
        offset.to_datetime(time),
        offset.seconds(),
    )?;
    Ok(text.into())
}

fn rfc3339<'a>(call: &Call<'a>, time_ns: i128, unit_ns: i128) -> Result<Value<'a>> {
    let format = match unit_ns {
        SECOND_NS => "%Y-%m-%dT%H:%M:%S%:z",
        MILLISECOND_NS => "%Y-%m-%dT%H:%M:%S.%3N%:z",
        MICROSECOND_NS => "%Y-%m-%dT%H:%M:%S.%6N%:z",
        _ => "%Y-%m-%dT%H:%M:%S.%N%:z",
    };
    let local = Offset::from_seconds(call.cx.environment.utc_offset_s).unwrap_or(Offset::UTC);
    formatted(call, time_ns, local, format.as_bytes())
}

fn unix_ts_to_rfc3339<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let unit_ns = unit_ns(call, 1)?;
    rfc3339(call, time_ns(call, 0, unit_ns)?, unit_ns)
}

fn rfc3339_to_unix_ts<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let time = call.text(0)?.parse::<Timestamp>();
    let time = time.map_err(|_| call.invalid("the string is not a time in RFC 3339 form"))?;
    Ok(in_unit(time.as_nanosecond(), unit_ns(call, 1)?))
}

fn format_date<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let time_ns = time_ns(call, 3, unit_ns(call, 0)?)?;
    formatted(call, time_ns, offset(call, 1)?, call.bytes(2)?)
}

fn date_to_unix_ts<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let offset = if call.has(3) {
        offset(call, 1)?
    } else {
        Offset::UTC
    };
    let (format, text) = (call.bytes(call.last() - 1)?, call.bytes(call.last())?);
    call.cx.step(format.len())?;
    let time = format::parse(format, text, offset).map_err(|problem| call.invalid(problem))?;
    Ok(in_unit(time.as_nanosecond(), unit_ns(call, 0)?))
}

fn mongo_date<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let unit_ns = if call.has(1) {
        unit_ns(call, 1)?
    } else {
        MILLISECOND_NS
    };
    let time_ms = time_ns(call, 0, unit_ns)?.div_euclid(MILLISECOND_NS);
    if i64::try_from(time_ms).is_err() {
        return Err(call.invalid("the time is out of range"));
    }
    call.cx.map([("$date", Value::Integer(time_ms))])
}
