//! Header lines, found by name.

use httparse::Header;

/// The headers of a request or response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Headers<'h>(pub(crate) &'h [Header<'h>]);

impl<'h> Headers<'h> {
    /// The values of all lines with this name, in order. What is not UTF-8 counts as empty.
    pub(crate) fn all(self, name: &str) -> impl DoubleEndedIterator<Item = &'h str> {
        let lines = self.0.iter();
        lines
            .filter(move |header| header.name.eq_ignore_ascii_case(name))
            .map(|header| str::from_utf8(header.value).unwrap_or_default().trim())
    }

    /// The value of the one line with this name; nothing if there are several.
    pub(crate) fn only(self, name: &str) -> Option<&'h str> {
        let mut values = self.all(name);
        values.next().filter(|_| values.next().is_none())
    }

    /// The comma-separated items of all headers with this name.
    pub(crate) fn list(self, name: &str) -> impl DoubleEndedIterator<Item = &'h str> {
        self.all(name)
            .flat_map(|value| value.split(','))
            .map(str::trim)
            .filter(|item| !item.is_empty())
    }

    /// Whether those items include `item`, ignoring case.
    pub(crate) fn lists(self, name: &str, item: &str) -> bool {
        self.list(name)
            .any(|other| other.eq_ignore_ascii_case(item))
    }
}
