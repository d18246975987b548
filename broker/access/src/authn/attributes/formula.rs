//! Evaluates attribute formulas. A missing input propagates as `None`.

use regex::Regex;
use serde_json::{Map, Value};
use shard_engine::ClientAttributes;

use crate::authn::expression::Property;
use crate::credentials::{AuthRequest, hex_digest};

/// Maximum length of an intermediate value. A longer one evaluates to `None`.
const TEXT_BYTES_MAX: usize = 1 << 16;

/// The inputs of a formula.
pub(super) struct Inputs<'a> {
    pub(super) auth: &'a AuthRequest<'a>,
    /// The effective user name; empty if there is none.
    pub(super) username: &'a str,
    /// The claims of the JWT that authenticated the client.
    pub(super) claims: Option<&'a Map<String, Value>>,
    /// The attributes set so far.
    pub(super) attributes: &'a ClientAttributes,
}

/// One value that a formula reads.
#[derive(Clone, Copy)]
enum Input<'a> {
    Attribute(&'a str),
    Claim,
    Property(&'a Property),
    UserProperty,
}

/// A formula that yields a string.
#[derive(Clone, Debug)]
pub(super) enum Formula {
    /// `client_attrs.<name>`.
    Attribute(Box<str>),
    /// `jwt_value(password, '<claim>.<claim>')`.
    Claim(Box<str>),
    /// `coalesce`: the first argument that has a value.
    Coalesce(Vec<Self>),
    /// `hash`: a digest in hexadecimal.
    Hash(Digest, Box<Self>),
    /// `concat`.
    Concat(Vec<Self>),
    /// A string literal.
    Literal(Box<str>),
    /// `lower`.
    Lower(Box<Self>),
    /// `nth`, counted from 1.
    Nth(usize, Box<List>),
    /// `iif`: a condition, the value if true and the value if false.
    If(Box<(Condition, Self, Self)>),
    /// `substr`, with start and length in characters.
    Substring(Box<Self>, usize, usize),
    /// A built-in client property.
    Property(Property),
    /// `trim`.
    Trim(Box<Self>),
    /// `upper`.
    Upper(Box<Self>),
    /// `user_property.<name>`.
    UserProperty(Box<str>),
    /// `rm_prefix`: removes the prefix if it is present.
    StripPrefix(Box<Self>, Box<str>),
}

/// A formula that yields a list of strings.
#[derive(Clone, Debug)]
pub(super) enum List {
    /// `regex_extract`: the capture groups.
    Captures(Formula, Regex),
    /// `split`: splits at a separator string, dropping empty parts.
    Split(Formula, Box<str>),
    /// `tokens`: splits at any of these characters, dropping empty parts.
    Tokens(Formula, Box<str>),
}

/// The condition of `iif`.
#[derive(Clone, Debug)]
pub(super) enum Condition {
    /// `regex_match`: an unanchored match.
    Matches(Formula, Regex),
    /// `str_eq`: both values are equal, or both are missing.
    Equal(Formula, Formula),
    /// The formula has a value.
    Exists(Formula),
}

/// The name of a hash function.
pub(super) type Digest = &'static str;

/// The functions that `hash` supports.
pub(super) const DIGESTS: [Digest; 4] = ["md5", "sha1", "sha256", "sha512"];

impl Formula {
    /// Evaluates the formula. An empty result becomes `None`.
    pub(super) fn evaluate(&self, inputs: &Inputs<'_>) -> Option<String> {
        let text = match self {
            Self::Attribute(name) => inputs.attributes.find(name)?.to_owned(),
            Self::Claim(path) => inputs.claim(path)?,
            Self::Coalesce(formulas) => formulas.iter().find_map(|text| text.evaluate(inputs))?,
            Self::Hash(digest, text) => hex_digest(digest, text.evaluate(inputs)?.as_bytes()),
            Self::Concat(formulas) => {
                let values = formulas.iter().map(|text| text.evaluate(inputs));
                values.collect::<Option<String>>()?
            }
            Self::Literal(text) => text.to_string(),
            Self::Lower(text) => text.evaluate(inputs)?.to_lowercase(),
            Self::Nth(number, list) => list.evaluate(inputs)?.into_iter().nth(number - 1)?,
            Self::If(choice) => {
                let (condition, one, other) = &**choice;
                let text = if condition.matches(inputs) {
                    one
                } else {
                    other
                };
                text.evaluate(inputs)?
            }
            Self::Substring(text, from, length) => {
                let text = text.evaluate(inputs)?;
                text.chars().skip(*from).take(*length).collect()
            }
            Self::Property(Property::Username) => inputs.username.to_owned(),
            Self::Property(property) => property.evaluate(inputs.auth).into_owned(),
            Self::Trim(text) => text.evaluate(inputs)?.trim().to_owned(),
            Self::Upper(text) => text.evaluate(inputs)?.to_uppercase(),
            Self::UserProperty(name) => {
                let mut properties = inputs.auth.user_properties.iter();
                let (_, text) = properties.find(|(key, _)| key == name)?;
                text.to_string()
            }
            Self::StripPrefix(text, prefix) => {
                let text = text.evaluate(inputs)?;
                text.strip_prefix(&**prefix).unwrap_or(&text).to_owned()
            }
        };
        (1..=TEXT_BYTES_MAX).contains(&text.len()).then_some(text)
    }

    /// Whether the formula depends on unverified client input, or on one of the `chosen`
    /// attributes.
    pub(super) fn is_client_chosen(&self, chosen: &[&str]) -> bool {
        self.reads(&|input| match input {
            Input::Attribute(name) => chosen.contains(&name),
            Input::Claim => false,
            Input::Property(it) => matches!(it, Property::ClientId | Property::Protocol),
            Input::UserProperty => true,
        })
    }

    /// Whether the formula depends only on the user name and on the `known` attributes.
    pub(super) fn needs_only_username(&self, known: &[&str]) -> bool {
        !self.reads(&|input| match input {
            Input::Attribute(name) => !known.contains(&name),
            Input::Property(it) => !matches!(it, Property::Username),
            Input::Claim | Input::UserProperty => true,
        })
    }

    /// Whether the formula reads an input that `selects` accepts.
    fn reads(&self, selects: &dyn Fn(Input<'_>) -> bool) -> bool {
        let reads = |text: &Self| text.reads(selects);
        match self {
            Self::Attribute(name) => selects(Input::Attribute(name)),
            Self::Claim(_) => selects(Input::Claim),
            Self::Literal(_) => false,
            Self::Coalesce(formulas) | Self::Concat(formulas) => formulas.iter().any(reads),
            Self::Hash(_, text)
            | Self::Lower(text)
            | Self::Substring(text, ..)
            | Self::Trim(text)
            | Self::Upper(text)
            | Self::StripPrefix(text, _) => reads(text),
            Self::Nth(_, list) => {
                let (List::Captures(text, _) | List::Split(text, _) | List::Tokens(text, _)) =
                    &**list;
                reads(text)
            }
            Self::If(choice) => {
                let (condition, one, other) = &**choice;
                let decides = match condition {
                    Condition::Matches(text, _) | Condition::Exists(text) => reads(text),
                    Condition::Equal(left, right) => reads(left) || reads(right),
                };
                decides || reads(one) || reads(other)
            }
            Self::Property(property) => selects(Input::Property(property)),
            Self::UserProperty(_) => selects(Input::UserProperty),
        }
    }
}

impl List {
    fn evaluate(&self, inputs: &Inputs<'_>) -> Option<Vec<String>> {
        let non_empty = |text: &&str| !text.is_empty();
        let owned = |text: &str| text.to_owned();
        Some(match self {
            Self::Captures(text, regex) => {
                let text = text.evaluate(inputs)?;
                let groups = regex.captures(&text)?;
                // An unmatched group yields an empty string, to preserve the numbering.
                let groups = groups.iter().skip(1);
                let found = groups.map(|group| group.map_or("", |group| group.as_str()));
                found.map(owned).collect()
            }
            Self::Split(text, separator) => {
                let text = text.evaluate(inputs)?;
                text.split(&**separator)
                    .filter(non_empty)
                    .map(owned)
                    .collect()
            }
            Self::Tokens(text, separators) => {
                let text = text.evaluate(inputs)?;
                let parts = text.split(|character| separators.contains(character));
                parts.filter(non_empty).map(owned).collect()
            }
        })
    }
}

impl Condition {
    fn matches(&self, inputs: &Inputs<'_>) -> bool {
        match self {
            Self::Matches(text, regex) => text
                .evaluate(inputs)
                .is_some_and(|text| regex.is_match(&text)),
            Self::Equal(one, other) => one.evaluate(inputs) == other.evaluate(inputs),
            Self::Exists(text) => text.evaluate(inputs).is_some(),
        }
    }
}

impl Inputs<'_> {
    /// The scalar claim at a dot-separated path.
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
