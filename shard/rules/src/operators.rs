//! Arithmetic and comparisons, with EMQX's coercions.

use core::cmp::Ordering;

use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;
use crate::functions::write_str;
use crate::limits::VALUE_DEPTH_MAX;
use crate::{EvalError, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Quotient,
    Remainder,
}

impl Arithmetic {
    pub(crate) const fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Quotient => "div",
            Self::Remainder => "mod",
        }
    }

    pub(crate) fn apply<'a>(
        self,
        cx: &Context<'a>,
        left: Value<'a>,
        right: Value<'a>,
    ) -> Result<Value<'a>> {
        let invalid = |problem| EvalError::invalid(self.symbol(), problem);
        let operand = |value: Value<'_>| EvalError::Operand {
            operator: self.symbol(),
            found: value.kind(),
        };
        let divides = matches!(self, Self::Divide | Self::Quotient | Self::Remainder);
        if divides && right.as_float() == Some(0.0) {
            return Err(invalid("division by zero"));
        }
        let integer = match (self, left, right) {
            (Self::Add, Value::String(_), _) | (Self::Add, _, Value::String(_)) => {
                let mut text = Buffer::new(cx);
                write_str(&mut text, &left)?;
                write_str(&mut text, &right)?;
                return Ok(text.into());
            }
            (Self::Add, Value::Integer(x), Value::Integer(y)) => x.checked_add(y),
            (Self::Subtract, Value::Integer(x), Value::Integer(y)) => x.checked_sub(y),
            (Self::Multiply, Value::Integer(x), Value::Integer(y)) => x.checked_mul(y),
            (Self::Quotient, Value::Integer(x), Value::Integer(y)) => x.checked_div(y),
            (Self::Remainder, Value::Integer(x), Value::Integer(y)) => x.checked_rem(y),
            (Self::Quotient | Self::Remainder, Value::Integer(_), other)
            | (Self::Quotient | Self::Remainder, other, _) => return Err(operand(other)),
            _ => {
                let x = left.as_float().ok_or(operand(left))?;
                let y = right.as_float().ok_or(operand(right))?;
                let result = match self {
                    Self::Add => x + y,
                    Self::Subtract => x - y,
                    Self::Multiply => x * y,
                    _ => x / y,
                };
                return Value::finite(result).ok_or(invalid("the result is out of range"));
            }
        };
        integer
            .map(Value::Integer)
            .ok_or(invalid("integer overflow"))
    }
}

pub(crate) fn negate(value: Value<'_>) -> Result<Value<'_>> {
    match value {
        Value::Integer(number) => number
            .checked_neg()
            .map(Value::Integer)
            .ok_or(EvalError::invalid("-", "integer overflow")),
        Value::Float(number) => Ok(Value::Float(-number)),
        _ => Err(EvalError::Operand {
            operator: "-",
            found: value.kind(),
        }),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// The left side is a topic that the filter on the right matches.
    Matches,
}

impl Comparison {
    pub(crate) const fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::Matches => "=~",
        }
    }

    pub(crate) fn apply(self, cx: &Context<'_>, left: Value<'_>, right: Value<'_>) -> Result<bool> {
        if left.is_defined() != right.is_defined() {
            return Ok(false);
        }
        let holds = match self {
            Self::Equal => Ordering::is_eq,
            Self::NotEqual => Ordering::is_ne,
            Self::Less => Ordering::is_lt,
            Self::LessOrEqual => Ordering::is_le,
            Self::Greater => Ordering::is_gt,
            Self::GreaterOrEqual => Ordering::is_ge,
            Self::Matches => {
                return match (left, right) {
                    (Value::String(topic), Value::String(filter)) => matches(cx, topic, filter),
                    (Value::Undefined, _) => Ok(false),
                    (Value::String(_), other) | (other, _) => Err(EvalError::Operand {
                        operator: self.symbol(),
                        found: other.kind(),
                    }),
                };
            }
        };
        if !matches!((left, right), (Value::String(_), _) | (_, Value::String(_))) {
            return order(cx, &left, &right, false, 0).map(holds);
        }
        let (x, y) = (self.coerce(cx, left, right)?, self.coerce(cx, right, left)?);
        Ok(holds(order(cx, &x, &y, false, 0)?))
    }

    /// What `value` counts as when it is compared with `other`.
    fn coerce<'v>(self, cx: &Context<'_>, value: Value<'v>, other: Value<'_>) -> Result<Value<'v>> {
        match (value, other) {
            (Value::String(text), Value::Integer(_) | Value::Float(_)) => {
                cx.read(text.len())?;
                let problem = "a string that is compared with a number must be numeric";
                Value::parse_number(text).ok_or(EvalError::invalid(self.symbol(), problem))
            }
            (_, Value::String(_)) => Ok(word(&value).map_or(value, Value::text)),
            _ => Ok(value),
        }
    }
}

/// Whether two values are equal without coercion of strings: 1 equals 1.0, but not `'1'`.
pub(crate) fn equal(cx: &Context<'_>, left: &Value<'_>, right: &Value<'_>) -> Result<bool> {
    order(cx, left, right, false, 0).map(Ordering::is_eq)
}

/// Whether two values are equal and of the same type: 1 differs from 1.0.
pub(crate) fn identical(cx: &Context<'_>, left: &Value<'_>, right: &Value<'_>) -> Result<bool> {
    order(cx, left, right, true, 0).map(Ordering::is_eq)
}

/// Whether `filter` matches `topic`, which may itself be a filter and is then taken literally.
pub(crate) fn matches(cx: &Context<'_>, topic: &[u8], filter: &[u8]) -> Result<bool> {
    cx.read(topic.len() + filter.len())?;
    if topic.starts_with(b"$") && matches!(filter.first(), Some(b'+' | b'#')) {
        return Ok(false);
    }
    let mut levels = topic.split(|&byte| byte == b'/');
    for wanted in filter.split(|&byte| byte == b'/') {
        if wanted == b"#" {
            return Ok(true);
        }
        if levels
            .next()
            .is_none_or(|level| wanted != b"+" && wanted != level)
        {
            return Ok(false);
        }
    }
    Ok(levels.next().is_none())
}

/// The keyword for a boolean, null or undefined.
const fn word(value: &Value<'_>) -> Option<&'static str> {
    match value {
        Value::Undefined => Some("undefined"),
        Value::Null => Some("null"),
        Value::Bool(true) => Some("true"),
        Value::Bool(false) => Some("false"),
        _ => None,
    }
}

/// EMQX's total order: numbers, then `false`, `null`, `true`, then maps, arrays and strings.
fn order(
    cx: &Context<'_>,
    left: &Value<'_>,
    right: &Value<'_>,
    strict: bool,
    depth: usize,
) -> Result<Ordering> {
    if depth > VALUE_DEPTH_MAX {
        return Err(EvalError::Depth);
    }
    cx.step(1)?;
    Ok(match (left, right) {
        (Value::Integer(x), Value::Integer(y)) => x.cmp(y),
        (Value::Integer(_), Value::Float(_)) if strict => Ordering::Less,
        (Value::Float(_), Value::Integer(_)) if strict => Ordering::Greater,
        (Value::Integer(_) | Value::Float(_), Value::Integer(_) | Value::Float(_)) => {
            let ordering = left.as_float().partial_cmp(&right.as_float());
            ordering.expect("floats are finite")
        }
        (Value::String(x), Value::String(y)) => {
            cx.read(x.len().min(y.len()))?;
            x.cmp(y)
        }
        (Value::Array(xs), Value::Array(ys)) => {
            for (x, y) in xs.iter().zip(*ys) {
                let ordering = order(cx, x, y, strict, depth + 1)?;
                if ordering.is_ne() {
                    return Ok(ordering);
                }
            }
            xs.len().cmp(&ys.len())
        }
        (Value::Map(xs), Value::Map(ys)) if xs.len() == ys.len() => {
            let pairs = || xs.iter().zip(*ys);
            let keys = pairs().map(|(x, y)| (Value::String(x.0), Value::String(y.0)));
            for (x, y) in keys.chain(pairs().map(|(x, y)| (x.1, y.1))) {
                let ordering = order(cx, &x, &y, strict, depth + 1)?;
                if ordering.is_ne() {
                    return Ok(ordering);
                }
            }
            Ordering::Equal
        }
        (Value::Map(xs), Value::Map(ys)) => xs.len().cmp(&ys.len()),
        _ => (rank(left), word(left)).cmp(&(rank(right), word(right))),
    })
}

const fn rank(value: &Value<'_>) -> u8 {
    match value {
        Value::Integer(_) | Value::Float(_) => 0,
        Value::Undefined | Value::Null | Value::Bool(_) => 1,
        Value::Map(_) => 2,
        Value::Array(_) => 3,
        Value::String(_) => 4,
    }
}
