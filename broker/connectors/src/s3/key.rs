//! The names of buckets and objects.

use core::time::Duration;

use jiff::Timestamp;

/// S3's limit for a key.
const KEY_BYTES_MAX: usize = 1024;

/// Together these make a key unique. Those that a template lacks are appended to it.
const REQUIRED: [(&str, &str); 4] = [
    ("${action}", "${action}"),
    ("${node}", "${node}"),
    ("${datetime.", "${datetime.rfc3339utc}"),
    ("${sequence}", "${sequence}"),
];

/// The key of an aggregated object.
#[derive(Debug)]
pub(super) struct KeyTemplate {
    source: String,
    interval: Duration,
}

/// What distinguishes an aggregated object from all others.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Origin<'a> {
    pub(super) action: &'a str,
    pub(super) node: &'a str,
    /// Of the first record, so that a batch that is sent again replaces its own object.
    pub(super) created_ms: u64,
    pub(super) position: u64,
}

impl KeyTemplate {
    pub(super) fn new(mut source: String, interval: Duration) -> Result<Self, String> {
        for (prefix, placeholder) in REQUIRED {
            if !source.contains(prefix) {
                source = format!("{}/{placeholder}", source.trim_end_matches('/'));
            }
        }
        let template = Self { source, interval };
        let (action, node) = ("action", "node");
        let sample = template.render(Origin {
            action,
            node,
            ..Origin::default()
        });
        if sample.contains("${") {
            let why = "the placeholders are `action`, `node`, `sequence`, and `datetime.F` and \
                       `datetime_until.F` with the format `rfc3339utc`, `rfc3339` or `unix`";
            return Err(why.to_owned());
        }
        check_key(&sample)?;
        Ok(template)
    }

    pub(super) fn render(&self, origin: Origin<'_>) -> String {
        let mut key = self
            .source
            .replace("${sequence}", &origin.position.to_string());
        let since = origin.created_ms / 1000;
        let until = since + self.interval.as_secs();
        for (name, seconds) in [("datetime", since), ("datetime_until", until)] {
            let time = Timestamp::from_second(seconds.cast_signed()).unwrap_or_default();
            key = key
                .replace(&format!("${{{name}.unix}}"), &seconds.to_string())
                .replace(&format!("${{{name}.rfc3339}}"), &time.to_string())
                .replace(&format!("${{{name}.rfc3339utc}}"), &time.to_string());
        }
        key.replace("${action}", origin.action)
            .replace("${node}", origin.node)
    }
}

/// A URL cannot carry the segments `.` and `..`, which would lead to another key or bucket.
pub(super) fn check_key(key: &str) -> Result<(), &'static str> {
    let has_dots = key.split('/').any(|segment| matches!(segment, "." | ".."));
    if key.is_empty() || key.len() > KEY_BYTES_MAX || has_dots || key.contains(char::is_control) {
        return Err("a key has 1 to 1024 bytes, no control characters, and no segment `.` or `..`");
    }
    Ok(())
}

pub(super) fn check_bucket(name: &str) -> Result<(), &'static str> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_label = |label: &str| {
        label.starts_with(is_plain)
            && label.ends_with(is_plain)
            && label.chars().all(|c| is_plain(c) || c == '-')
    };
    if !(3..=63).contains(&name.len()) || !name.split('.').all(is_label) {
        return Err("a bucket name has 3 to 63 lower-case letters and digits, with `.` and `-`");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(source: &str) -> Result<String, String> {
        let template = KeyTemplate::new(source.to_owned(), Duration::from_mins(1))?;
        Ok(template.render(Origin {
            action: "a",
            node: "n",
            created_ms: 1_704_067_200_999,
            position: 7,
        }))
    }

    #[test]
    fn an_aggregated_key_is_made_unique() {
        assert_eq!(key("logs/").unwrap(), "logs/a/n/2024-01-01T00:00:00Z/7");
        let full = "${node}-${action}/${datetime.unix}-${datetime_until.rfc3339}_${sequence}.csv";
        assert_eq!(
            key(full).unwrap(),
            "n-a/1704067200-2024-01-01T00:01:00Z_7.csv"
        );
        assert!(key("${clientid}").is_err() && key("${datetime.iso}").is_err());
    }

    #[test]
    fn a_name_cannot_lead_elsewhere() {
        for key in ["", "..", "a/../b", "a/.", "a\n", &"a".repeat(1025)] {
            assert!(check_key(key).is_err(), "{key}");
        }
        for bucket in ["ab", "a/b", "...", "a..b", "-ab", "a@b", "ABC"] {
            assert!(check_bucket(bucket).is_err(), "{bucket}");
        }
        assert_eq!(
            (check_key("a/..b/c d"), check_bucket("a-1.b")),
            (Ok(()), Ok(()))
        );
    }
}
