//! The values that rules compute with.

use core::fmt;

use crate::number::parse_short;

/// Up to this many members, comparing the lengths of all keys is faster than a binary search.
const LINEAR_SEARCH_MAX: usize = 16;

/// A member of a map: its key and its value.
pub(crate) type Entry<'a> = (&'a [u8], Value<'a>);

/// A value, borrowed from the message, the rule or the scratch state.
#[derive(Clone, Copy, Debug, Default)]
pub enum Value<'a> {
    /// What a missing column, key or index gives.
    #[default]
    Undefined,
    /// JSON's `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer. Overflow is an error.
    Integer(i128),
    /// A finite floating-point number.
    Float(f64),
    /// Text or binary data: the language has one type for both.
    String(&'a [u8]),
    /// An array.
    Array(&'a [Value<'a>]),
    /// A map, sorted by its keys, which are unique.
    Map(&'a [(&'a [u8], Value<'a>)]),
}

impl<'a> Value<'a> {
    /// Its type.
    #[must_use]
    pub const fn kind(&self) -> Kind {
        match self {
            Self::Undefined => Kind::Undefined,
            Self::Null => Kind::Null,
            Self::Bool(_) => Kind::Bool,
            Self::Integer(_) => Kind::Integer,
            Self::Float(_) => Kind::Float,
            Self::String(_) => Kind::String,
            Self::Array(_) => Kind::Array,
            Self::Map(_) => Kind::Map,
        }
    }

    /// The value of `key` if this is a map that has it, otherwise undefined.
    #[must_use]
    pub fn member(&self, key: &[u8]) -> Self {
        let Self::Map(entries) = self else {
            return Self::Undefined;
        };
        if entries.len() <= LINEAR_SEARCH_MAX {
            let found = entries.iter().find(|entry| entry.0 == key);
            return found.map_or(Self::Undefined, |entry| entry.1);
        }
        let found = entries.binary_search_by_key(&key, |entry| entry.0);
        found.map_or(Self::Undefined, |at| entries[at].1)
    }

    /// A map of `entries`, which are sorted in place. Of equal keys the last wins.
    pub fn map(entries: &'a mut [(&'a [u8], Self)]) -> Self {
        into_map(entries)
    }

    pub(crate) const fn is_defined(&self) -> bool {
        !matches!(self, Self::Undefined)
    }

    pub(crate) const fn is_true(&self) -> bool {
        matches!(self, Self::Bool(true))
    }

    /// A number as a float.
    #[expect(clippy::cast_precision_loss, reason = "the nearest float is wanted")]
    #[must_use]
    pub const fn as_float(&self) -> Option<f64> {
        match *self {
            Self::Integer(number) => Some(number as f64),
            Self::Float(number) => Some(number),
            _ => None,
        }
    }

    /// A float, unless it is infinite or not a number.
    pub(crate) fn finite(number: f64) -> Option<Self> {
        number.is_finite().then_some(Self::Float(number))
    }

    /// The integer part of a float, if it is in range.
    #[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
    pub(crate) fn truncated(number: f64) -> Option<Self> {
        (number.abs() < 1.7e38).then_some(Self::Integer(number as i128))
    }

    /// The number that `text` spells: an integer if it is one and fits, otherwise a float.
    pub(crate) fn parse_number(text: &[u8]) -> Option<Self> {
        if let Some(number) = parse_short(text) {
            return Some(number);
        }
        let text = str::from_utf8(text).ok()?;
        match text.parse() {
            Ok(number) => Some(Self::Integer(number)),
            Err(_) => Self::finite(text.parse().ok()?),
        }
    }

    /// A length or a count.
    pub(crate) const fn count(count: usize) -> Self {
        Self::Integer(count as i128)
    }

    pub(crate) const fn text(text: &'a str) -> Self {
        Self::String(text.as_bytes())
    }
}

/// Sorts `entries` by key and keeps the last of each key.
pub(crate) fn into_map<'a>(entries: &'a mut [Entry<'a>]) -> Value<'a> {
    entries.sort_by_key(|entry| entry.0);
    let mut unique = 0;
    for at in 0..entries.len() {
        if entries
            .get(at + 1)
            .is_none_or(|next| next.0 != entries[at].0)
        {
            entries[unique] = entries[at];
            unique += 1;
        }
    }
    Value::Map(&entries[..unique])
}

macro_rules! from_integers {
    ($($integer:ty),*) => {$(
        impl From<$integer> for Value<'_> {
            fn from(number: $integer) -> Self {
                Self::Integer(number.into())
            }
        }
    )*};
}

from_integers!(u8, u16, u32, u64, i32, i64);

impl From<bool> for Value<'_> {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(text: &'a str) -> Self {
        Self::text(text)
    }
}

impl<'a> From<&'a [u8]> for Value<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self::String(bytes)
    }
}

impl<T: Into<Self>> From<Option<T>> for Value<'_> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Undefined, Into::into)
    }
}

/// The type of a [`Value`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// [`Value::Undefined`].
    Undefined,
    /// [`Value::Null`].
    Null,
    /// [`Value::Bool`].
    Bool,
    /// [`Value::Integer`].
    Integer,
    /// [`Value::Float`].
    Float,
    /// [`Value::String`].
    String,
    /// [`Value::Array`].
    Array,
    /// [`Value::Map`].
    Map,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Undefined => "an undefined value",
            Self::Null => "null",
            Self::Bool => "a boolean",
            Self::Integer => "an integer",
            Self::Float => "a float",
            Self::String => "a string",
            Self::Array => "an array",
            Self::Map => "a map",
        })
    }
}
