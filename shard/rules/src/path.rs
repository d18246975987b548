//! Reads and writes values along paths.

use crate::context::Context;
use crate::error::Result;
use crate::json::{self, Node};
use crate::value::Entry;
use crate::{EvalError, JsonError, Value};

/// A position on a path that is being read. Inside JSON text nothing is decoded until the end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cursor<'a> {
    Value(Value<'a>),
    Json(Node<'a>),
}

impl<'a> Cursor<'a> {
    const MISSING: Self = Self::Value(Value::Undefined);

    /// Starts at `value`, which must be JSON if it is a string.
    pub(crate) fn strict(cx: &Context<'a>, value: Value<'a>) -> Result<Self> {
        match value {
            Value::String(text) => json::parse(cx, text).map(Self::Json),
            _ => Ok(Self::Value(value)),
        }
    }

    /// Moves to the member `key`.
    pub(crate) fn key(&mut self, cx: &Context<'a>, key: &[u8]) -> Result<()> {
        cx.step(1)?;
        cx.read(key.len())?;
        self.open(cx)?;
        match self {
            Self::Json(node) => match node.member(cx, key)? {
                Some(member) => *node = member,
                None => *self = Self::MISSING,
            },
            Self::Value(value) => *value = value.member(key),
        }
        Ok(())
    }

    /// Moves to the element `index`, counted from 1, or from the end if it is negative.
    pub(crate) fn index(&mut self, cx: &Context<'a>, index: i128) -> Result<()> {
        self.open(cx)?;
        let found = match *self {
            Self::Json(node) => node
                .element(cx, |length| position(index, length))?
                .map(Self::Json),
            Self::Value(Value::Array(items)) => {
                position(index, items.len()).map(|at| Self::Value(items[at]))
            }
            Self::Value(_) => None,
        };
        *self = found.unwrap_or(Self::MISSING);
        Ok(())
    }

    /// The value at this position.
    pub(crate) fn value(&self, cx: &Context<'a>) -> Result<Value<'a>> {
        match self {
            Self::Value(value) => Ok(*value),
            Self::Json(node) => node.decode(cx),
        }
    }

    /// Enters a string that holds JSON. Any other string stays as it is, and has no members.
    pub(crate) fn open(&mut self, cx: &Context<'a>) -> Result<()> {
        match self {
            Self::Json(node) if node.is_container() => Ok(()),
            Self::Json(_) | Self::Value(Value::String(_)) => self.open_scalar(cx),
            Self::Value(_) => Ok(()),
        }
    }

    fn open_scalar(&mut self, cx: &Context<'a>) -> Result<()> {
        match Self::strict(cx, self.value(cx)?) {
            Err(EvalError::Json(JsonError::Syntax { .. })) => {}
            opened => *self = opened?,
        }
        Ok(())
    }
}

/// The offset of the element `index` in an array of `length` elements.
fn position(index: i128, length: usize) -> Option<usize> {
    let distance = usize::try_from(index.unsigned_abs()).ok()?;
    let is_inside = (1..=length).contains(&distance);
    is_inside.then(|| {
        if index > 0 {
            distance - 1
        } else {
            length - distance
        }
    })
}

/// The elements from `first` to `last`, both included, as far as they exist.
pub(crate) fn slice(value: Value<'_>, (first, last): (i64, i64)) -> Result<Value<'_>> {
    let Value::Array(items) = value else {
        return Err(EvalError::Operand {
            operator: "a range",
            found: value.kind(),
        });
    };
    if first == 0 || last == 0 {
        return Err(EvalError::invalid("range", "indexes start at 1"));
    }
    // How many elements there are up to and including `index`.
    let through = |index: i64| {
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        if index > 0 {
            distance
        } else {
            (items.len() + 1).saturating_sub(distance)
        }
    };
    let range = through(first).saturating_sub(1)..through(last).min(items.len());
    Ok(Value::Array(items.get(range).unwrap_or_default()))
}

/// A step of a path that is being written.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Place<'a> {
    Key(&'a [u8]),
    /// Replaces an element; 0 inserts before the first.
    Index(i128),
    #[default]
    Append,
}

/// A copy of `base` with `value` at `path`.
///
/// What is not a map or an array where the path needs one is replaced by a new one. An index
/// outside of an existing array changes nothing.
pub(crate) fn put<'a>(
    cx: &Context<'a>,
    base: Value<'a>,
    path: &[Place<'a>],
    value: Value<'a>,
) -> Result<Value<'a>> {
    let Some((place, rest)) = path.split_first() else {
        return Ok(value);
    };
    let inside = |old| put(cx, old, rest, value);
    Ok(match (*place, base) {
        (Place::Key(key), _) => {
            cx.read(key.len())?;
            let entries: &[Entry<'a>] = if let Value::Map(all) = base { all } else { &[] };
            let entry = (key, inside(base.member(key))?);
            Value::Map(match entries.binary_search_by_key(&key, |entry| entry.0) {
                Ok(at) => splice(cx, &entries[..at], entry, &entries[at + 1..])?,
                Err(at) => splice(cx, &entries[..at], entry, &entries[at..])?,
            })
        }
        (Place::Index(0), Value::Array(items)) => {
            Value::Array(splice(cx, &[], inside(Value::Undefined)?, items)?)
        }
        (Place::Append, Value::Array(items)) => {
            Value::Array(splice(cx, items, inside(Value::Undefined)?, &[])?)
        }
        (Place::Index(index), Value::Array(items)) => match position(index, items.len()) {
            Some(at) => Value::Array(splice(
                cx,
                &items[..at],
                inside(items[at])?,
                &items[at + 1..],
            )?),
            None => base,
        },
        _ => Value::Array(cx.copy(&[inside(Value::Undefined)?])?),
    })
}

fn splice<'a, T: Copy + Default>(
    cx: &Context<'a>,
    before: &[T],
    item: T,
    after: &[T],
) -> Result<&'a [T]> {
    let all = cx.allocate(before.len() + 1 + after.len())?;
    all[..before.len()].copy_from_slice(before);
    all[before.len()] = item;
    all[before.len() + 1..].copy_from_slice(after);
    Ok(all)
}
