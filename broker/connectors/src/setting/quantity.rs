//! Durations and sizes, written as in the configuration file.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// Largest first. A unit's name is all the letters after a number.
const TIME_UNITS: [(&str, u64); 6] = [
    ("w", 604_800_000),
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1000),
    ("ms", 1),
];
const BYTE_UNITS: [(&str, u64); 4] = [("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1)];

/// A duration with its unit, such as `250ms`, `15s` or `1h30m`. A number is in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "Value", into = "String")]
#[schema(value_type = String, format = "duration")]
pub struct Interval(pub Duration);

/// A number of bytes, such as `64KB` or `256MB`. Units are multiples of 1,024.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "Value", into = "String")]
#[schema(value_type = String, format = "bytes")]
pub struct ByteCount(pub u64);

impl Interval {
    /// `count` seconds.
    #[must_use]
    pub const fn seconds(count: u64) -> Self {
        Self(Duration::from_secs(count))
    }
}

impl ByteCount {
    /// The count as a length.
    #[must_use]
    pub fn as_usize(self) -> usize {
        self.0.try_into().unwrap_or(usize::MAX)
    }
}

impl TryFrom<Value> for Interval {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let millis = amount(&value, &TIME_UNITS).filter(|&millis| millis < 1 << 40);
        let interval = millis.map(|millis| Self(Duration::from_millis(millis)));
        interval.ok_or("expected a duration with its unit (ms, s, m, h, d, w), such as `15s`")
    }
}

impl TryFrom<Value> for ByteCount {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let count = amount(&value, &BYTE_UNITS).map(Self);
        count.ok_or("expected a number of bytes (B, KB, MB, GB), such as `256MB`")
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_millis().try_into().unwrap_or(u64::MAX);
        write_amount(f, millis, &TIME_UNITS)
    }
}

impl fmt::Display for ByteCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_amount(f, self.0, &BYTE_UNITS)
    }
}

impl From<Interval> for String {
    fn from(interval: Interval) -> Self {
        interval.to_string()
    }
}

impl From<ByteCount> for String {
    fn from(count: ByteCount) -> Self {
        count.to_string()
    }
}

/// The sum of all numbers with units in `value`, in the smallest unit.
fn amount(value: &Value, units: &[(&str, u64)]) -> Option<u64> {
    let Some(text) = value.as_str() else {
        return value.as_u64();
    };
    let mut rest = text.trim();
    if let Ok(number) = rest.parse() {
        return Some(number);
    }
    let mut total = 0_u64;
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| c.is_ascii_alphabetic())?);
        let end = after.find(|c: char| !c.is_ascii_alphabetic());
        let (unit, after) = after.split_at(end.unwrap_or(after.len()));
        let unit = unit.replace("iB", "B");
        let (_, factor) = units.iter().find(|it| it.0.eq_ignore_ascii_case(&unit))?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits: u64 = format!("{whole}{fraction}").trim().parse().ok()?;
        let scale = 10_u64.checked_pow(fraction.trim().len().try_into().ok()?)?;
        total = total.checked_add(digits.checked_mul(*factor)? / scale)?;
        rest = after;
        if rest.is_empty() {
            return Some(total);
        }
    }
}

fn write_amount(f: &mut fmt::Formatter<'_>, amount: u64, units: &[(&str, u64)]) -> fmt::Result {
    let fits = |factor| factor == 1 || (amount >= factor && amount.is_multiple_of(factor));
    let (name, factor) = units.iter().find(|unit| fits(unit.1)).ok_or(fmt::Error)?;
    write!(f, "{}{name}", amount / factor)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn quantities_are_read_and_shown_with_units() {
        let time = |value| Interval::try_from(value).map(String::from);
        assert_eq!(time(json!("1h30m")).unwrap(), "90m");
        assert_eq!(time(json!("1.5s")).unwrap(), "1500ms");
        assert_eq!(time(json!(2000)).unwrap(), "2s");
        assert_eq!(time(json!("0s")).unwrap(), "0ms");
        let size = |value| ByteCount::try_from(value).map(String::from);
        assert_eq!(size(json!("1.5 KiB")).unwrap(), "1536B");
        assert_eq!(size(json!("256mb")).unwrap(), "256MB");
        for value in [json!(""), json!("s"), json!("-1s"), json!("1x"), json!(1.5)] {
            assert!(time(value.clone()).is_err() && size(value).is_err());
        }
        assert!(time(json!("99999999999w")).is_err());
    }
}
