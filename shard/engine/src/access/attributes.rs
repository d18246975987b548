//! Client attributes from authentication, such as tenant, region or model.

use core::fmt;

use crate::limits::{ATTRIBUTE_BYTES_MAX, ATTRIBUTE_NAME_BYTES_MAX, ATTRIBUTES_MAX};

/// Named strings that a client has from authentication until it disconnects. Most have none, which takes no memory.
///
/// Invariant: each name and each text is there and ends with a zero, which none of them has in it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClientAttributes(Box<str>);

impl ClientAttributes {
    /// Gives the client an attribute, in place of one with that name.
    ///
    /// False if there can be none like that, and nothing has changed: the name is something else than letters, digits, `_`
    /// and `-`, the text is empty, too long or has control characters, or there are [`ATTRIBUTES_MAX`] others.
    pub fn set(&mut self, name: &str, text: &str) -> bool {
        let is_text = (1..=ATTRIBUTE_BYTES_MAX).contains(&text.len());
        let others = self.iter().filter(|(other, _)| *other != name);
        if !Self::can_have(name)
            || !is_text
            || text.contains(char::is_control)
            || others.clone().count() >= ATTRIBUTES_MAX
        {
            return false;
        }
        let mut all = String::new();
        for (name, text) in others.chain([(name, text)]) {
            all.extend([name, "\0", text, "\0"]);
        }
        self.0 = all.into();
        true
    }

    /// Whether there can be one with that name.
    #[must_use]
    pub fn can_have(name: &str) -> bool {
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        (1..=ATTRIBUTE_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_letter)
    }

    /// The text of that name, which is never empty.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&str> {
        let mut all = self.iter();
        all.find_map(|(known, text)| (known == name).then_some(text))
    }

    /// All of them, by name and text, the last one that was set at the end.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut texts = self.0.split_terminator('\0');
        core::iter::from_fn(move || Some((texts.next()?, texts.next()?)))
    }

    /// Whether there is none.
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
    fn the_last_text_of_a_name_counts() {
        let mut attributes = ClientAttributes::default();
        assert!(attributes.is_empty() && attributes.find("a").is_none());
        for (name, text) in [("a", "1"), ("b", "ü/+"), ("a", "2")] {
            assert!(attributes.set(name, text));
        }
        let all: Vec<_> = attributes.iter().collect();
        assert_eq!(all, [("b", "ü/+"), ("a", "2")]);
        assert_eq!(attributes.find("a"), Some("2"));
        assert_eq!(attributes.find("2"), None, "that is no name");
        assert_eq!(format!("{attributes:?}"), r#"{"b": "ü/+", "a": "2"}"#);
    }

    #[test]
    fn they_are_few_and_short() {
        let mut attributes = ClientAttributes::default();
        let (name, text) = (
            "n".repeat(ATTRIBUTE_NAME_BYTES_MAX),
            "t".repeat(ATTRIBUTE_BYTES_MAX),
        );
        for (name, text) in [
            ("", "x"),
            ("a.b", "x"),
            ("ü", "x"),
            ("a", ""),
            ("a", "x\0y"),
            ("a", "x\ny"),
            (&format!("{name}n"), "x"),
            ("a", &format!("{text}t")),
        ] {
            assert!(!attributes.set(name, text), "{name:?} {text:?}");
        }
        assert!(attributes.is_empty());
        for number in 0..2 * ATTRIBUTES_MAX {
            let is_taken = attributes.set(&format!("a{number}"), &text);
            assert_eq!(is_taken, number < ATTRIBUTES_MAX);
        }
        assert!(!attributes.set(&name, "x") && attributes.set("a0", "x"));
        assert_eq!(attributes.iter().count(), ATTRIBUTES_MAX);
    }
}
