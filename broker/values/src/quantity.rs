//! Durations and sizes, written as in the configuration file.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// Largest first. A unit's name is all the letters after a number.
const TIME_UNITS: [(&str, u128); 6] = [
    ("w", 604_800_000),
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1000),
    ("ms", 1),
];
const BYTE_UNITS: [(&str, u128); 4] = [("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1)];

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
    /// Describes the syntax in error messages and references.
    pub const SYNTAX: &str =
        "a duration with its unit (`ms`, `s`, `m`, `h`, `d`, `w`), such as `15s` or `1h30m`";

    /// Parses a setting. A number without a unit is in milliseconds.
    #[must_use]
    pub fn from_setting(text: &str) -> Option<Self> {
        let nanos = amount(text, &TIME_UNITS, 1_000_000)?;
        (nanos <= Duration::MAX.as_nanos()).then(|| Self(Duration::from_nanos_u128(nanos)))
    }

    /// `count` seconds.
    #[must_use]
    pub const fn seconds(count: u64) -> Self {
        Self(Duration::from_secs(count))
    }
}

impl ByteCount {
    /// Parses a setting, rounding down to whole bytes.
    #[must_use]
    pub fn from_setting(text: &str) -> Option<Self> {
        amount(text, &BYTE_UNITS, 1)?.try_into().ok().map(Self)
    }

    /// The count as a length.
    #[must_use]
    pub fn as_usize(self) -> usize {
        self.0.try_into().unwrap_or(usize::MAX)
    }
}

/// Requires a unit, for places where a bare number would not suggest milliseconds, such as command lines.
impl FromStr for Interval {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let has_unit = text.contains(char::is_alphabetic);
        let interval = Self::from_setting(text).filter(|it| has_unit || it.0.is_zero());
        interval.ok_or_else(|| format!("must be {}", Self::SYNTAX))
    }
}

impl TryFrom<Value> for Interval {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let interval = scalar(&value).and_then(|text| Self::from_setting(&text));
        let millis = interval.and_then(|it| u64::try_from(it.0.as_millis()).ok());
        // Small enough to add to any instant.
        let millis = millis.filter(|&millis| millis < 1 << 40);
        let interval = millis.map(|millis| Self(Duration::from_millis(millis)));
        interval.ok_or("expected a duration with its unit (ms, s, m, h, d, w), such as `15s`")
    }
}

impl TryFrom<Value> for ByteCount {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let count = scalar(&value).and_then(|text| Self::from_setting(&text));
        count.ok_or("expected a number of bytes (B, KB, MB, GB), such as `256MB`")
    }
}

/// The form in the configuration and in messages: `1h30m`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left = self.0.as_millis();
        if left == 0 {
            return f.write_str("0s");
        }
        // Weeks are shown as days.
        for &(unit, millis) in &TIME_UNITS[1..] {
            if left >= millis {
                write!(f, "{}{unit}", left / millis)?;
                left %= millis;
            }
        }
        Ok(())
    }
}

impl fmt::Display for ByteCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&in_one_unit(self.0.into(), &BYTE_UNITS))
    }
}

/// The form in JSON documents, with a single unit: `90m`.
impl From<Interval> for String {
    fn from(interval: Interval) -> Self {
        in_one_unit(interval.0.as_millis(), &TIME_UNITS)
    }
}

impl From<ByteCount> for String {
    fn from(count: ByteCount) -> Self {
        count.to_string()
    }
}

/// The text of a string or an unsigned integer.
fn scalar(value: &Value) -> Option<String> {
    let text = value.as_str().map(str::to_owned);
    text.or_else(|| Some(value.as_u64()?.to_string()))
}

/// The sum of all numbers with units in `text`, in the smallest unit times `scale`.
fn amount(text: &str, units: &[(&str, u128)], scale: u128) -> Option<u128> {
    let mut rest = text.trim();
    if !rest.contains(char::is_alphabetic) {
        let (_, fraction) = rest.split_once('.').unwrap_or_default();
        return multiply(rest, scale).filter(|_| fraction.bytes().all(|digit| digit == b'0'));
    }
    let mut total = 0_u128;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        let end = after.find(|c: char| !c.is_alphabetic());
        let (unit, after) = after.split_at(end.unwrap_or(after.len()));
        let unit = unit.to_ascii_uppercase().replace("IB", "B");
        let (_, factor) = units.iter().find(|it| it.0.eq_ignore_ascii_case(&unit))?;
        total = total.checked_add(multiply(number.trim(), factor * scale)?)?;
        rest = after;
    }
    Some(total)
}

/// A decimal number times `factor`, rounded down.
fn multiply(number: &str, factor: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    Some(digits.checked_mul(factor)? / divisor)
}

/// Formats `amount` in the largest unit that divides it.
fn in_one_unit(amount: u128, units: &[(&str, u128)]) -> String {
    let fits = |factor| factor == 1 || (amount >= factor && amount.is_multiple_of(factor));
    let unit = units.iter().find(|unit| fits(unit.1));
    let (name, factor) = unit.expect("the smallest unit has the factor 1");
    format!("{}{name}", amount / factor)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_duration_forms_of_the_configuration_and_of_connectors_are_accepted() {
        for (text, millis) in [
            ("0", 0),
            ("15000", 15_000),
            ("15s", 15_000),
            (" +15 S ", 15_000),
            ("250ms", 250),
            ("1.5s", 1500),
            (".5s", 500),
            ("1h30m", 5_400_000),
            ("1d 2h", 93_600_000),
            ("2w", 1_209_600_000),
        ] {
            let expected = Some(Interval(Duration::from_millis(millis)));
            assert_eq!(Interval::from_setting(text), expected, "{text}");
            assert_eq!(Interval::try_from(json!(text)).ok(), expected, "{text}");
        }
        assert_eq!("0.5ms".parse(), Ok(Interval(Duration::from_micros(500))));
        for text in ["1h30", "1.5", "s", "", "-1s", "1x", "infinity"] {
            assert_eq!(Interval::from_setting(text), None, "{text}");
        }
    }

    #[test]
    fn a_duration_on_a_command_line_needs_a_unit() {
        assert_eq!("0".parse(), Ok(Interval::seconds(0)));
        assert!("15".parse::<Interval>().is_err());
    }

    #[test]
    fn the_size_forms_of_the_configuration_and_of_connectors_are_accepted() {
        for (text, bytes) in [
            ("1024", 1024),
            ("1.0", 1),
            ("1MB", 1 << 20),
            ("2GB", 2 << 30),
            ("64kb", 65_536),
            ("1.5 kib", 1536),
            ("1.1KB", 1126),
            ("1KB 1B", 1025),
        ] {
            assert_eq!(ByteCount::from_setting(text), Some(ByteCount(bytes)));
        }
        for text in ["", "MB", "1M", "-1KB", "1MB/s", "1e300"] {
            assert_eq!(ByteCount::from_setting(text), None, "{text}");
        }
    }

    #[test]
    fn displayed_quantities_round_trip() {
        for text in ["0s", "15s", "1h30m", "8d2h3m4s5ms"] {
            assert_eq!(Interval::from_setting(text).unwrap().to_string(), text);
        }
        for text in ["0B", "1MB", "1536B", "3GB"] {
            assert_eq!(ByteCount::from_setting(text).unwrap().to_string(), text);
        }
    }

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
