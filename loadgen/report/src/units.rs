//! Formats numbers with three significant digits and a unit.

const NANOSECONDS: [(f64, &str); 4] = [(1.0, "ns"), (1e3, "µs"), (1e6, "ms"), (1e9, "s")];

const BYTES: [(f64, &str); 5] = [
    (1.0, "B"),
    (1024.0, "KiB"),
    (1_048_576.0, "MiB"),
    (1_073_741_824.0, "GiB"),
    (1_099_511_627_776.0, "TiB"),
];

/// The unit of a value, which determines its format.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Unit {
    /// Bytes: `1.50 MiB`.
    Bytes,
    /// Bytes per second: `1.50 MiB/s`.
    BytesPerSecond,
    /// A count: `12,345`.
    Count,
    /// Microseconds of CPU time: `1.20 µs`.
    Microseconds,
    /// Nanoseconds: `95.3 µs`.
    Nanoseconds,
    /// A share of one core or of a whole, 1.0 is `100 %`.
    Share,
    /// A ratio: `1.25x`.
    Ratio,
    /// Seconds: `12.3 s`.
    Seconds,
    /// A rate: `12,345/s`.
    PerSecond,
}

impl Unit {
    /// Formats `value` with three significant digits.
    #[must_use]
    pub fn format(self, value: f64) -> String {
        if !value.is_finite() {
            return "-".to_owned();
        }
        match self {
            Self::Bytes => scaled(value, &BYTES),
            Self::BytesPerSecond => format!("{}/s", scaled(value, &BYTES)),
            Self::Count => large(value),
            Self::Microseconds => scaled(value * 1e3, &NANOSECONDS),
            Self::Nanoseconds => scaled(value, &NANOSECONDS),
            Self::Share => format!("{} %", digits(value * 100.0)),
            Self::Ratio => format!("{}x", digits(value)),
            Self::Seconds if value > 0.0 && value < 1.0 => scaled(value * 1e9, &NANOSECONDS),
            Self::Seconds => format!("{} s", digits(value)),
            Self::PerSecond => format!("{}/s", large(value)),
        }
    }

    /// Formats a value, or a dash if it is missing.
    #[must_use]
    pub fn format_option(self, value: Option<f64>) -> String {
        self.format(value.unwrap_or(f64::NAN))
    }

    /// Formats an axis label: large counts are abbreviated, and trailing zeros dropped.
    pub(crate) fn tick(self, value: f64) -> String {
        let suffix = if self == Self::PerSecond { "/s" } else { "" };
        let is_count = matches!(self, Self::Count | Self::PerSecond);
        trim_zeros(&match value.abs() {
            1e6.. if is_count => format!("{} M{suffix}", digits(value / 1e6)),
            1e4.. if is_count => format!("{} k{suffix}", digits(value / 1e3)),
            _ => self.format(value),
        })
    }

    /// The base of round values: 1,024 for bytes, otherwise 10.
    pub(crate) fn base(self) -> f64 {
        let is_binary = matches!(self, Self::Bytes | Self::BytesPerSecond);
        if is_binary { 1024.0 } else { 10.0 }
    }
}

/// Formats `value` with thousands separators: `1,234,567`.
#[must_use]
pub fn count(value: u64) -> String {
    let plain = value.to_string();
    let mut text = String::with_capacity(plain.len() + plain.len() / 3);
    for (index, digit) in plain.chars().enumerate() {
        if index > 0 && (plain.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `value` nanoseconds: `95.3 µs`.
#[must_use]
pub fn nanoseconds(value: u64) -> String {
    Unit::Nanoseconds.format(float(value))
}

/// `value` bytes: `1.50 MiB`.
#[must_use]
pub fn bytes(value: u64) -> String {
    Unit::Bytes.format(float(value))
}

/// `unix_ms`, milliseconds since 1970, as date and time: `2024-02-29 13:05:09 UTC`.
#[must_use]
pub fn utc(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok();
    let time = time.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let time = time.unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// `total` per second; 0 if `seconds` is not positive.
#[must_use]
pub fn rate(total: u64, seconds: f64) -> f64 {
    if seconds > 0.0 {
        float(total) / seconds
    } else {
        0.0
    }
}

/// `value` for arithmetic and charts, where its last digits do not matter.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "values are below 2^52")]
pub fn float(value: u64) -> f64 {
    value as f64
}

/// Three significant digits; no decimals from 100 upwards.
fn digits(value: f64) -> String {
    let size = value.abs();
    if value == 0.0 {
        "0".to_owned()
    } else if size >= 99.95 {
        large(value)
    } else if size >= 9.995 {
        format!("{value:.1}")
    } else if size >= 0.01 {
        format!("{value:.2}")
    } else {
        format!("{value:.4}")
    }
}

/// Formats with thousands separators, keeping decimals only for small values.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "rounded, not negative, and below 2^53"
)]
fn large(value: f64) -> String {
    let size = value.abs();
    if size < 99.95 && (size - size.round()).abs() > 1e-9 {
        return digits(value);
    }
    let sign = if value <= -0.5 { "-" } else { "" };
    format!("{sign}{}", count(size.round() as u64))
}

/// Formats `value` in the largest of the units in `names` that it reaches.
fn scaled(value: f64, names: &[(f64, &str)]) -> String {
    // Avoid rounding 999.95 to 1,000 of the smaller unit.
    let fits = |&&(size, _): &&(f64, &str)| value.abs() >= size * 0.9995;
    let &(size, name) = names.iter().rev().find(fits).unwrap_or(&names[0]);
    let number = if size <= 1.0 {
        large(value)
    } else {
        digits(value / size)
    };
    format!("{number} {name}")
}

/// `1.00 ms` becomes `1 ms`, `1.50` becomes `1.5`.
fn trim_zeros(text: &str) -> String {
    let end = text
        .find(|c: char| !c.is_ascii_digit() && !matches!(c, '.' | ',' | '-'))
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    if !number.contains('.') {
        return text.to_owned();
    }
    let number = number.trim_end_matches('0').trim_end_matches('.');
    format!("{number}{unit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_take_the_unit_that_keeps_three_digits() {
        let texts = [
            0,
            812,
            95_300,
            999_960,
            1_350_000,
            1_020_000_000,
            3_600_000_000_000,
        ]
        .map(nanoseconds);
        let expected = [
            "0 ns", "812 ns", "95.3 µs", "1.00 ms", "1.35 ms", "1.02 s", "3,600 s",
        ];
        assert_eq!(texts, expected);
        assert_eq!(
            [0.0, 0.5, 90.0].map(|value| Unit::Seconds.tick(value)),
            ["0 s", "500 ms", "90 s"]
        );
    }

    #[test]
    fn counts_have_thousands_separators() {
        assert_eq!(
            [0, 999, 1_000, 1_234_567].map(count),
            ["0", "999", "1,000", "1,234,567"]
        );
        assert_eq!(Unit::PerSecond.format(12_345.6), "12,346/s");
        assert_eq!(Unit::PerSecond.format(0.25), "0.25/s");
        assert_eq!(Unit::Count.format(-1234.0), "-1,234");
    }

    #[test]
    fn bytes_count_in_powers_of_1024() {
        assert_eq!(bytes(1023), "1,023 B");
        assert_eq!(bytes(1_572_864), "1.50 MiB");
        assert_eq!(Unit::BytesPerSecond.format(2048.0), "2.00 KiB/s");
    }

    #[test]
    fn tick_labels_have_no_trailing_zeros() {
        assert_eq!(Unit::Nanoseconds.tick(1e6), "1 ms");
        assert_eq!(Unit::Nanoseconds.tick(2.5e5), "250 µs");
        assert_eq!(Unit::PerSecond.tick(12_500.0), "12.5 k/s");
        assert_eq!(Unit::Count.tick(2_000_000.0), "2 M");
        assert_eq!(Unit::Share.tick(1.0), "100 %");
        assert_eq!(Unit::Bytes.tick(1_048_576.0), "1 MiB");
    }

    #[test]
    fn dates_handle_leap_years() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(951_827_696_789), "2000-02-29 12:34:56 UTC");
        assert_eq!(utc(1_709_211_909_000), "2024-02-29 13:05:09 UTC");
        assert_eq!(utc(4_107_542_399_999), "2100-02-28 23:59:59 UTC");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01 00:00:00 UTC");
    }

    #[test]
    fn nan_is_formatted_as_a_dash() {
        assert_eq!(Unit::Ratio.format(f64::NAN), "-");
        assert_eq!(Unit::Ratio.format(1.0), "1.00x");
        assert!(rate(5, 0.0).abs() < f64::EPSILON);
    }
}
