//! Client attributes from authentication, such as tenant, region or model.

use core::fmt;

use crate::limits::{ATTRIBUTE_BYTES_MAX, ATTRIBUTE_NAME_BYTES_MAX, ATTRIBUTES_MAX};

/// Name-value pairs that a client has from authentication until it disconnects. An empty set does
/// not allocate.
///
/// Invariant: every name and value is non-empty, NUL-terminated, and contains no other NUL.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientAttributes(Box<str>);

impl ClientAttributes {
    /// Sets an attribute, replacing any with the same name.
    ///
    /// Returns false and changes nothing if the name is invalid (only letters, digits, `_` and `-`
    /// are allowed), if the value is empty, too long or has control characters, or if there are
    /// already [`ATTRIBUTES_MAX`] other attributes.
    pub fn set(&mut self, name: &str, value: &str) -> bool {
        let is_valid_length = (1..=ATTRIBUTE_BYTES_MAX).contains(&value.len());
        let others = self.iter().filter(|(other, _)| *other != name);
        if !Self::is_valid_name(name)
            || !is_valid_length
            || value.contains(char::is_control)
            || others.clone().count() >= ATTRIBUTES_MAX
        {
            return false;
        }
        let mut all = String::new();
        for (name, value) in others.chain([(name, value)]) {
            all.extend([name, "\0", value, "\0"]);
        }
        self.0 = all.into();
        true
    }

    /// Whether `name` is a valid attribute name.
    #[must_use]
    pub fn is_valid_name(name: &str) -> bool {
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        (1..=ATTRIBUTE_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_letter)
    }

    /// The value of an attribute, which is never empty.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&str> {
        let mut all = self.iter();
        all.find_map(|(known, value)| (known == name).then_some(value))
    }

    /// All names and values, the most recently set last.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut parts = self.0.split_terminator('\0');
        core::iter::from_fn(move || Some((parts.next()?, parts.next()?)))
    }

    /// Whether there are no attributes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for ClientAttributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_a_name_wins() {
        let mut attributes = ClientAttributes::default();
        assert!(attributes.is_empty() && attributes.find("a").is_none());
        for (name, value) in [("a", "1"), ("b", "ü/+"), ("a", "2")] {
            assert!(attributes.set(name, value));
        }
        let all: Vec<_> = attributes.iter().collect();
        assert_eq!(all, [("b", "ü/+"), ("a", "2")]);
        assert_eq!(attributes.find("a"), Some("2"));
        assert_eq!(attributes.find("2"), None, "values are not names");
        assert_eq!(format!("{attributes:?}"), r#"{"b": "ü/+", "a": "2"}"#);
    }

    #[test]
    fn invalid_and_excess_attributes_are_rejected() {
        let mut attributes = ClientAttributes::default();
        let (name, value) = (
            "n".repeat(ATTRIBUTE_NAME_BYTES_MAX),
            "t".repeat(ATTRIBUTE_BYTES_MAX),
        );
        for (name, value) in [
            ("", "x"),
            ("a.b", "x"),
            ("ü", "x"),
            ("a", ""),
            ("a", "x\0y"),
            ("a", "x\ny"),
            (&format!("{name}n"), "x"),
            ("a", &format!("{value}t")),
        ] {
            assert!(!attributes.set(name, value), "{name:?} {value:?}");
        }
        assert!(attributes.is_empty());
        for number in 0..2 * ATTRIBUTES_MAX {
            let is_taken = attributes.set(&format!("a{number}"), &value);
            assert_eq!(is_taken, number < ATTRIBUTES_MAX);
        }
        assert!(!attributes.set(&name, "x") && attributes.set("a0", "x"));
        assert_eq!(attributes.iter().count(), ATTRIBUTES_MAX);
    }
}
