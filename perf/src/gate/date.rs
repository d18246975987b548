//! The day of an entry in the baseline's history.

use jiff::Timestamp;

/// Today in UTC, `2026-01-31`.
pub(crate) fn today() -> String {
    date(Timestamp::now())
}

fn date(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_become_dates_through_leap_years_and_centuries() {
        for (day, expected) in [
            (0, "1970-01-01"),
            (58, "1970-02-28"),
            (59, "1970-03-01"),
            (11_016, "2000-02-29"),
            (20_453, "2025-12-31"),
            (20_454, "2026-01-01"),
            (47_541, "2100-03-01"),
        ] {
            let time = Timestamp::from_second(day * 86_400).unwrap();
            assert_eq!(date(time), expected);
        }
    }
}
