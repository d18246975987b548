//! Client attributes from authentication, such as tenant, region or model.

use core::fmt;

use crate::limits::{
    ATTRIBUTE_BYTES_MAX, ATTRIBUTE_NAME_BYTES_MAX, ATTRIBUTE_VALUES_MAX, ATTRIBUTES_MAX,
};

/// Precedes each member of a list. No value contains a control character.
const MEMBER: char = '\x1f';

/// Name-value pairs that a client has from authentication until it disconnects. An empty set does
/// not allocate.
///
/// Invariant: every name and value is non-empty, NUL-terminated, and contains no other NUL. A list
/// is stored as its JSON text, which events borrow, followed by its members.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientAttributes(Box<str>);

impl ClientAttributes {
    /// Sets an attribute, replacing any with the same name.
    ///
    /// Returns false and changes nothing if the name is invalid (only letters, digits, `_` and `-`
    /// are allowed), if the value is empty, too long or has control characters, or if there are
    /// already [`ATTRIBUTES_MAX`] other attributes.
    pub fn set(&mut self, name: &str, value: &str) -> bool {
        is_valid_value(value) && self.store(name, value)
    }

    /// Sets an attribute to a list. A single member that is safe as a topic level becomes a plain value.
    ///
    /// Fails like [`Self::set`], and if there are no values or more than [`ATTRIBUTE_VALUES_MAX`].
    pub fn set_list(&mut self, name: &str, values: &[&str]) -> bool {
        if let [value] = values
            && !value.contains(['/', '+', '#'])
        {
            return self.set(name, value);
        }
        if !(1..=ATTRIBUTE_VALUES_MAX).contains(&values.len())
            || !values.iter().all(|value| is_valid_value(value))
        {
            return false;
        }
        let escape = |value: &&str| value.replace('\\', "\\\\").replace('"', "\\\"");
        let escaped: Vec<_> = values.iter().map(escape).collect();
        let mut stored = format!("[\"{}\"]", escaped.join("\",\""));
        for value in values {
            stored.push(MEMBER);
            stored.push_str(value);
        }
        self.store(name, &stored)
    }

    fn store(&mut self, name: &str, value: &str) -> bool {
        let others = self.entries().filter(|(other, _)| *other != name);
        if !Self::is_valid_name(name) || others.clone().count() >= ATTRIBUTES_MAX {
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

    /// The value of an attribute, which is never empty. A list has none.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&str> {
        self.stored(name).filter(|stored| !stored.contains(MEMBER))
    }

    /// Whether the attribute is a list.
    #[must_use]
    pub fn is_list(&self, name: &str) -> bool {
        self.stored(name).is_some_and(|it| it.contains(MEMBER))
    }

    /// The members of a list, or the one value of another attribute.
    pub fn values<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let stored = self.stored(name).unwrap_or_default();
        let members = stored.split_once(MEMBER).map_or(stored, |it| it.1);
        members.split_terminator(MEMBER)
    }

    /// All names and values, the most recently set last. A list is given as JSON text.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.entries()
            .map(|(name, stored)| (name, stored.split_once(MEMBER).map_or(stored, |it| it.0)))
    }

    fn stored(&self, name: &str) -> Option<&str> {
        let mut all = self.entries();
        all.find_map(|(known, stored)| (known == name).then_some(stored))
    }

    fn entries(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut parts = self.0.split_terminator('\0');
        core::iter::from_fn(move || Some((parts.next()?, parts.next()?)))
    }

    /// Whether there are no attributes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn is_valid_value(value: &str) -> bool {
    (1..=ATTRIBUTE_BYTES_MAX).contains(&value.len()) && !value.contains(char::is_control)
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
