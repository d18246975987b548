//! Texts that are made of what is known of a client. What lacks something that it needs is none.

use regex::Regex;
use serde_json::{Map, Value};
use shard_engine::ClientAttributes;

use crate::authn::expression::Property;
use crate::credentials::{AuthRequest, hex_digest};

/// Bytes of a text on the way to an attribute. More: there is none.
const TEXT_BYTES_MAX: usize = 1 << 16;

/// What texts are made of.
pub(super) struct Inputs<'a> {
    pub(super) auth: &'a AuthRequest<'a>,
    /// The user name that counts; empty: none.
    pub(super) username: &'a str,
    /// Of the token by which the client has proved itself.
    pub(super) claims: Option<&'a Map<String, Value>>,
    /// Those that the client has already.
    pub(super) attributes: &'a ClientAttributes,
}

/// How a text is made.
#[derive(Clone, Debug)]
pub(super) enum Text {
    /// `client_attrs.<name>`.
    Attribute(Box<str>),
    /// `jwt_value(password, '<claim>.<claim>')`.
    Claim(Box<str>),
    /// `coalesce`: the first that there is.
    First(Vec<Self>),
    /// `hash`: in hexadecimal digits.
    Hash(Digest, Box<Self>),
    /// `concat`.
    Joined(Vec<Self>),
    /// As it is written.
    Literal(Box<str>),
    /// `lower`.
    Lower(Box<Self>),
    /// `nth`, counted from 1.
    Nth(usize, Box<List>),
    /// `iif`: the first if the condition holds, or the second.
    OneOf(Box<(Condition, Self, Self)>),
    /// `substr`: characters from one on, and how many.
    Part(Box<Self>, usize, usize),
    /// Something that is known of every client.
    Property(Property),
    /// `trim`.
    Trimmed(Box<Self>),
    /// `upper`.
    Upper(Box<Self>),
    /// `user_property.<name>`.
    UserProperty(Box<str>),
    /// `rm_prefix`: without what it may begin with.
    Without(Box<Self>, Box<str>),
}

/// How several texts are made.
#[derive(Clone, Debug)]
pub(super) enum List {
    /// `regex_extract`: what the groups match.
    Groups(Text, Regex),
    /// `split`: what stands between these texts, if anything does.
    Split(Text, Box<str>),
    /// `tokens`: what stands between these characters, if anything does.
    Tokens(Text, Box<str>),
}

/// What has to be true.
#[derive(Clone, Debug)]
pub(super) enum Condition {
    /// `regex_match`: a part of the text fits.
    Matches(Text, Regex),
    /// `str_eq`: both are the same, or both are none.
    Same(Text, Text),
    /// There is such a text.
    There(Text),
}

/// Functions for [`Text::Hash`].
pub(super) type Digest = &'static str;

/// Their names.
pub(super) const DIGESTS: [Digest; 4] = ["md5", "sha1", "sha256", "sha512"];

impl Text {
    /// The text for a client; `None`: there is none. It is never empty.
    pub(super) fn of(&self, known: &Inputs<'_>) -> Option<String> {
        let text = match self {
            Self::Attribute(name) => known.attributes.find(name)?.to_owned(),
            Self::Claim(path) => known.claim(path)?,
            Self::First(texts) => texts.iter().find_map(|text| text.of(known))?,
            Self::Hash(digest, text) => hex_digest(digest, text.of(known)?.as_bytes()),
            Self::Joined(texts) => {
                let texts = texts.iter().map(|text| text.of(known));
                texts.collect::<Option<String>>()?
            }
            Self::Literal(text) => text.to_string(),
            Self::Lower(text) => text.of(known)?.to_lowercase(),
            Self::Nth(number, list) => list.of(known)?.into_iter().nth(number - 1)?,
            Self::OneOf(choice) => {
                let (condition, one, other) = &**choice;
                let text = if condition.holds(known) { one } else { other };
                text.of(known)?
            }
            Self::Part(text, from, length) => {
                let text = text.of(known)?;
                text.chars().skip(*from).take(*length).collect()
            }
            Self::Property(Property::Username) => known.username.to_owned(),
            Self::Property(property) => property.of(known.auth).into_owned(),
            Self::Trimmed(text) => text.of(known)?.trim().to_owned(),
            Self::Upper(text) => text.of(known)?.to_uppercase(),
            Self::UserProperty(name) => {
                let mut properties = known.auth.user_properties.iter();
                let (_, text) = properties.find(|(known, _)| known == name)?;
                text.to_string()
            }
            Self::Without(text, prefix) => {
                let text = text.of(known)?;
                text.strip_prefix(&**prefix).unwrap_or(&text).to_owned()
            }
        };
        (1..=TEXT_BYTES_MAX).contains(&text.len()).then_some(text)
    }

    /// Whether it depends on something that a client states without proof, or on one of the `chosen` attributes.
    pub(super) fn is_client_chosen(&self, chosen: &[&str]) -> bool {
        let is_chosen = |text: &Self| text.is_client_chosen(chosen);
        match self {
            Self::Attribute(name) => chosen.contains(&&**name),
            Self::Claim(_) | Self::Literal(_) => false,
            Self::First(texts) | Self::Joined(texts) => texts.iter().any(is_chosen),
            Self::Hash(_, text)
            | Self::Lower(text)
            | Self::Part(text, ..)
            | Self::Trimmed(text)
            | Self::Upper(text)
            | Self::Without(text, _) => is_chosen(text),
            Self::Nth(_, list) => {
                let (List::Groups(text, _) | List::Split(text, _) | List::Tokens(text, _)) =
                    &**list;
                is_chosen(text)
            }
            Self::OneOf(choice) => {
                let (condition, one, other) = &**choice;
                let decides = match condition {
                    Condition::Matches(text, _) | Condition::There(text) => is_chosen(text),
                    Condition::Same(left, right) => is_chosen(left) || is_chosen(right),
                };
                decides || is_chosen(one) || is_chosen(other)
            }
            Self::Property(property) => matches!(property, Property::ClientId | Property::Protocol),
            Self::UserProperty(_) => true,
        }
    }
}

impl List {
    fn of(&self, known: &Inputs<'_>) -> Option<Vec<String>> {
        let there = |text: &&str| !text.is_empty();
        let owned = |text: &str| text.to_owned();
        Some(match self {
            Self::Groups(text, regex) => {
                let text = text.of(known)?;
                let groups = regex.captures(&text)?;
                // One that took no part keeps its place.
                let groups = groups.iter().skip(1);
                let found = groups.map(|group| group.map_or("", |group| group.as_str()));
                found.map(owned).collect()
            }
            Self::Split(text, end) => {
                let text = text.of(known)?;
                text.split(&**end).filter(there).map(owned).collect()
            }
            Self::Tokens(text, ends) => {
                let text = text.of(known)?;
                let parts = text.split(|letter| ends.contains(letter));
                parts.filter(there).map(owned).collect()
            }
        })
    }
}

impl Condition {
    fn holds(&self, known: &Inputs<'_>) -> bool {
        match self {
            Self::Matches(text, regex) => text.of(known).is_some_and(|text| regex.is_match(&text)),
            Self::Same(one, other) => one.of(known) == other.of(known),
            Self::There(text) => text.of(known).is_some(),
        }
    }
}

impl Inputs<'_> {
    /// What a claim says, or one within others.
    fn claim(&self, path: &str) -> Option<String> {
        let mut names = path.split('.');
        let mut value = self.claims?.get(names.next()?)?;
        for name in names {
            value = value.get(name)?;
        }
        match value {
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            Value::String(text) => Some(text.clone()),
            Value::Array(_) | Value::Null | Value::Object(_) => None,
        }
    }
}
