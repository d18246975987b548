//! The wall clock, and RFC 3339 formatting and parsing.

use core::time::Duration;

use jiff::civil::{Date, DateTime};
use store_model::UnixMillis;

use super::error::Problem;

pub(crate) use broker_control::wall_time as now;

/// Times are civil ones in UTC, because `jiff::Timestamp` ends before 9999-12-31, which people write
/// for "never".
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Formats a time like `2026-02-28T23:59:59.125+00:00`; empty after the year 9999.
#[must_use]
pub fn text(time: UnixMillis) -> String {
    match seconds_text(time).strip_suffix('Z') {
        Some(whole) => format!("{whole}.{:03}+00:00", time.0 % 1000),
        None => String::new(),
    }
}

/// Formats a time in whole seconds, like `2026-02-28T23:59:59Z`.
pub(crate) fn seconds_text(UnixMillis(millis): UnixMillis) -> String {
    let whole = EPOCH.checked_add(Duration::from_secs(millis / 1000));
    whole.map_or_else(|_| String::new(), |whole| format!("{whole}Z"))
}

/// Reads RFC 3339: `2026-02-28T23:59:59Z`, with or without a fraction of the second, at any offset,
/// with `T` or a space. A date alone is its midnight in UTC.
pub(crate) fn parse(text: &str) -> Option<UnixMillis> {
    let (local, offset) = if text.len() == "2026-02-28".len() {
        (DateTime::from(text.parse::<Date>().ok()?), 0)
    } else {
        let seconds_end = "2026-02-28T23:59:59".len();
        let is_fraction = |it: char| it == '.' || it.is_ascii_digit();
        let zone = text.get(seconds_end..)?.trim_start_matches(is_fraction);
        (
            text.strip_suffix(zone)?.parse().ok()?,
            offset_minutes(zone)?,
        )
    };
    let utc = local.duration_since(EPOCH).as_millis() - i128::from(offset) * 60_000;
    u64::try_from(utc).ok().map(UnixMillis)
}

/// Reads `Z`, `+05:30` or `-05:30`.
fn offset_minutes(zone: &str) -> Option<i64> {
    if zone.eq_ignore_ascii_case("z") {
        return Some(0);
    }
    let sign = match zone.as_bytes().first()? {
        // An unescaped `+` in a query string is decoded as a space.
        b'+' | b' ' => 1,
        b'-' => -1,
        _ => return None,
    };
    let (hours, minutes) = zone[1..].split_once(':')?;
    let number = |text: &str, limit: i64| {
        let is_number = text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_digit());
        let number = text.parse::<i64>().ok().filter(|_| is_number);
        number.filter(|number| *number < limit)
    };
    Some(sign * (number(hours, 24)? * 60 + number(minutes, 60)?))
}

/// Parses the optional parameter `name` as RFC 3339 or as milliseconds since 1970.
pub(crate) fn parse_parameter(
    name: &str,
    text: Option<&str>,
) -> Result<Option<UnixMillis>, Problem> {
    let wrong = || {
        Problem::bad_request(format!(
            "`{name}` is not a time such as 2027-01-31T12:00:00Z"
        ))
    };
    let read = |text: &str| text.parse().ok().map(UnixMillis).or_else(|| parse(text));
    let time = text.map(|text| read(text).ok_or_else(wrong));
    time.transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_are_shown() {
        assert_eq!(text(UnixMillis(0)), "1970-01-01T00:00:00.000+00:00");
        let time = UnixMillis(1_772_323_199_125);
        assert_eq!(text(time), "2026-02-28T23:59:59.125+00:00");
        assert_eq!(text(UnixMillis(u64::MAX)), "");
    }

    #[test]
    fn a_time_is_read() {
        let time = parse("2026-02-28T23:59:59Z");
        assert_eq!(time, Some(UnixMillis(1_772_323_199_000)));
        assert_eq!(parse("tomorrow"), None);
        assert_eq!(parse("2026-02-28 23:59:59Z"), time);
        assert_eq!(parse("2026-03-01"), Some(UnixMillis(1_772_323_200_000)));
        let never = "9999-12-31T23:59:59Z";
        assert_eq!(parse(never).map(seconds_text).as_deref(), Some(never));
    }

    #[test]
    fn formatted_times_and_offsets_are_parsed() {
        let time = UnixMillis(1_772_323_199_125);
        for text in [
            &*text(time),
            "2026-03-01T05:29:59.125+05:30",
            "2026-02-28t18:59:59.1259-05:00",
            "2026-02-28T23:59:59.125 00:00",
        ] {
            assert_eq!(parse(text), Some(time), "{text}");
        }
        let short = parse_parameter("until", Some("2026-02-28T23:59:59.1Z"));
        assert_eq!(short, Ok(Some(UnixMillis(1_772_323_199_100))));
        assert_eq!(parse_parameter("until", Some("7")), Ok(Some(UnixMillis(7))));
        for text in [
            "2026-02-28T23:59:59",
            "2026-02-28T23:59:59.Z",
            "2026-02-28T23:59:59+0100",
            "2026-02-28T23:59:59+24:00",
            "2026-02-28T23:59:59.125",
            "2026-02-28T23:59:59ü",
            "1970-01-01T00:00:00+01:00",
            "-1",
        ] {
            assert!(parse_parameter("until", Some(text)).is_err(), "{text}");
        }
    }
}
