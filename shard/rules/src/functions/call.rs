//! The arguments of one call, by type.

use super::{Function, Pattern};
use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;
use crate::path::Cursor;
use crate::value::Entry;
use crate::{EvalError, Value};

/// One call of a function. Taking a string argument charges the steps for reading it once.
pub(super) struct Call<'a> {
    pub(super) cx: &'a Context<'a>,
    pub(super) arguments: &'a [Value<'a>],
    /// The compiled form of a constant regular expression.
    pub(super) pattern: Option<&'a Pattern>,
    pub(super) function: &'static Function,
}

impl<'a> Call<'a> {
    pub(super) const fn has(&self, at: usize) -> bool {
        at < self.arguments.len()
    }

    /// The position of the last argument.
    pub(super) const fn last(&self) -> usize {
        self.arguments.len() - 1
    }

    /// The argument at `at`; undefined if it was left out.
    pub(super) fn value(&self, at: usize) -> Value<'a> {
        self.arguments.get(at).copied().unwrap_or_default()
    }

    pub(super) fn bytes(&self, at: usize) -> Result<&'a [u8]> {
        match self.value(at) {
            Value::String(bytes) => self.cx.read(bytes.len()).map(|()| bytes),
            _ => Err(self.wrong(at, "a string")),
        }
    }

    pub(super) fn text(&self, at: usize) -> Result<&'a str> {
        str::from_utf8(self.bytes(at)?).map_err(|_| self.invalid("the string is not valid UTF-8"))
    }

    /// The string at `at`, or `default` if it was left out.
    pub(super) fn bytes_or(&self, at: usize, default: &'static str) -> Result<&'a [u8]> {
        if self.has(at) {
            self.bytes(at)
        } else {
            Ok(default.as_bytes())
        }
    }

    pub(super) fn integer(&self, at: usize) -> Result<i128> {
        match self.value(at) {
            Value::Integer(number) => Ok(number),
            _ => Err(self.wrong(at, "an integer")),
        }
    }

    /// A length or an offset. One that is too large for memory saturates.
    pub(super) fn size(&self, at: usize) -> Result<usize> {
        match self.integer(at)? {
            ..0 => Err(self.wrong(at, "0 or more")),
            size => Ok(usize::try_from(size).unwrap_or(usize::MAX)),
        }
    }

    /// The offset of a position that counts from 1.
    pub(super) fn position(&self, at: usize) -> Result<usize> {
        match self.integer(at)? {
            ..1 => Err(self.wrong(at, "1 or more")),
            _ => Ok(self.size(at)? - 1),
        }
    }

    pub(super) fn number(&self, at: usize) -> Result<f64> {
        let number = self.value(at).as_float();
        number.ok_or_else(|| self.wrong(at, "a number"))
    }

    pub(super) fn array(&self, at: usize) -> Result<&'a [Value<'a>]> {
        match self.value(at) {
            Value::Array(items) => Ok(items),
            _ => Err(self.wrong(at, "an array")),
        }
    }

    /// A map, or the JSON text of one.
    pub(super) fn map(&self, at: usize) -> Result<&'a [Entry<'a>]> {
        match Cursor::strict(self.cx, self.value(at))?.value(self.cx)? {
            Value::Map(entries) => Ok(entries),
            _ => Err(self.wrong(at, "a map")),
        }
    }

    /// One of the words in `choices`, which reads `'a', 'b' or 'c'`. The first is the default.
    pub(super) fn choice(&self, at: usize, choices: &'static str) -> Result<&'static str> {
        let mut words = choices.split('\'').skip(1).step_by(2);
        let chosen = match self.arguments.get(at) {
            None => words.next(),
            Some(Value::String(given)) => words.find(|word| word.as_bytes() == *given),
            Some(_) => None,
        };
        chosen.ok_or_else(|| self.wrong(at, choices))
    }

    pub(super) fn buffer<T: Copy + Default>(&self) -> Buffer<'a, 'a, T> {
        Buffer::new(self.cx)
    }

    /// `number` as a result, unless it is infinite or not a number.
    pub(super) fn float(&self, number: f64) -> Result<Value<'a>> {
        Value::finite(number).ok_or_else(|| self.invalid("the result is not a finite number"))
    }

    /// The error for argument `at` having the wrong type or value.
    pub(super) fn wrong(&self, at: usize, expected: &'static str) -> EvalError {
        EvalError::Argument {
            function: self.function.name(),
            position: u16::try_from(at + 1).unwrap_or(u16::MAX),
            expected,
            found: self.value(at).kind(),
        }
    }

    pub(super) fn invalid(&self, problem: &'static str) -> EvalError {
        EvalError::invalid(self.function.name(), problem)
    }
}
