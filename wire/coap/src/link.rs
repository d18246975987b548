//! The link format of RFC 6690.

use std::fmt;

use thiserror::Error;

use crate::limits::LINKS_MAX;

/// One link, such as `</3/0>;ver=1.1`. It displays as it was written, without white space around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link<'a> {
    /// What stands between the angle brackets.
    pub target: &'a str,
    attributes: &'a str,
}

/// Why a document is not in the link format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LinkError {
    /// A link does not have the form `<target>;attributes`.
    #[error("invalid link format: expected <target>;attributes")]
    Syntax,
    /// See [`LINKS_MAX`].
    #[error("more than {LINKS_MAX} links")]
    TooMany,
}

impl<'a> Link<'a> {
    /// The value of an attribute without its quotes; empty if the attribute has none.
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<&'a str> {
        let mut rest = self.attributes;
        while let Some(next) = rest.strip_prefix(';') {
            let (attribute, after) = split_unquoted(next, ';')?;
            let (key, value) = attribute.split_once('=').unwrap_or((attribute, ""));
            if key.trim() == name {
                return Some(value.trim().trim_matches('"'));
            }
            rest = after;
        }
        None
    }
}

impl fmt::Display for Link<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{}>{}", self.target, self.attributes)
    }
}

/// The links of a document. White space between links and a final comma are tolerated.
///
/// # Errors
/// If the document is malformed or has too many links.
pub fn parse(document: &[u8]) -> Result<Vec<Link<'_>>, LinkError> {
    let mut rest = str::from_utf8(document)
        .map_err(|_| LinkError::Syntax)?
        .trim();
    let mut links = Vec::new();
    while !rest.is_empty() {
        if links.len() == LINKS_MAX {
            return Err(LinkError::TooMany);
        }
        let inside = rest.strip_prefix('<').and_then(|rest| rest.split_once('>'));
        let (target, after) = inside.ok_or(LinkError::Syntax)?;
        let (attributes, after) = split_unquoted(after, ',').ok_or(LinkError::Syntax)?;
        let attributes = attributes.trim();
        if !attributes.is_empty() && !attributes.starts_with(';') {
            return Err(LinkError::Syntax);
        }
        links.push(Link { target, attributes });
        rest = after.strip_prefix(',').unwrap_or(after).trim_start();
    }
    Ok(links)
}

/// Splits before the first `separator` outside quotes; `None` if a quote is not closed.
fn split_unquoted(text: &str, separator: char) -> Option<(&str, &str)> {
    let mut is_quoted = false;
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => is_quoted = !is_quoted,
            '\\' if is_quoted => drop(characters.next()),
            _ if character == separator && !is_quoted => return Some(text.split_at(at)),
            _ => {}
        }
    }
    (!is_quoted).then_some((text, ""))
}
