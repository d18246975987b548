//! The context of one evaluation of a rule: its input, its arena, and the rest of its budget.

use core::cell::{Cell, RefCell};

use bumpalo::Bump;
use rand::rngs::Xoshiro256PlusPlus;

use crate::aliases::Aliases;
use crate::buffer::Buffer;
use crate::error::Result;
use crate::json::{self, Indexes};
use crate::value::{Entry, into_map};
use crate::{Environment, EvalError, Event, Value};

/// Bytes that can be read for one step.
const BYTES_PER_STEP: usize = 16;

/// The state of one run. Everything that allocates or loops is charged here.
#[derive(Debug)]
pub struct Context<'a> {
    pub(crate) event: &'a Event<'a>,
    pub(crate) environment: &'a Environment<'a>,
    pub(crate) rule_id: &'a str,
    pub(crate) indexes: &'a Indexes,
    pub(crate) random: &'a RefCell<Xoshiro256PlusPlus>,
    pub(crate) aliases: &'a RefCell<Aliases>,
    pub(crate) arena: &'a Bump,
    pub(crate) steps_left: Cell<usize>,
    pub(crate) bytes_left: Cell<usize>,
}

impl<'a> Context<'a> {
    /// The environment of the run.
    #[must_use]
    pub const fn environment(&self) -> &'a Environment<'a> {
        self.environment
    }

    /// Charges `count` steps.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn step(&self, count: usize) -> Result<()> {
        let left = self.steps_left.get().checked_sub(count);
        self.steps_left.set(left.ok_or(EvalError::Steps)?);
        Ok(())
    }

    /// Charges the steps for reading `bytes` bytes once.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn read(&self, bytes: usize) -> Result<()> {
        self.step(bytes / BYTES_PER_STEP)
    }

    /// Charges the memory of `count` elements.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn reserve<T>(&self, count: usize) -> Result<()> {
        let bytes = count.saturating_mul(size_of::<T>());
        let left = self.bytes_left.get().checked_sub(bytes);
        self.bytes_left.set(left.ok_or(EvalError::Memory)?);
        Ok(())
    }

    /// `count` default elements in the arena.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn allocate<T: Copy + Default>(&self, count: usize) -> Result<&'a mut [T]> {
        self.reserve::<T>(count)?;
        Ok(self.arena.alloc_slice_fill_copy(count, T::default()))
    }

    /// A copy of `items` in the arena.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn copy<T: Copy>(&self, items: &[T]) -> Result<&'a mut [T]> {
        self.reserve::<T>(items.len())?;
        Ok(self.arena.alloc_slice_copy(items))
    }

    /// A formatted string.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn format(&self, arguments: core::fmt::Arguments<'_>) -> Result<Value<'a>> {
        let mut text = Buffer::new(self);
        text.write_fmt(arguments)?;
        Ok(text.into())
    }

    /// The value of the JSON `text`.
    ///
    /// # Errors
    ///
    /// It is not JSON, it exceeds a limit, or the budget is used up.
    pub fn parse_json(&self, text: &'a [u8]) -> Result<Value<'a>> {
        json::parse(self, text)?.decode(self)
    }

    /// `value` as compact JSON.
    ///
    /// # Errors
    ///
    /// It is nested too deeply, a string in it is not UTF-8, or the budget is used up.
    pub fn to_json(&self, value: &Value<'_>) -> Result<&'a [u8]> {
        let mut text = Buffer::new(self);
        json::write_json(&mut text, value)?;
        Ok(text.finish())
    }

    /// An array of `items`.
    pub(crate) fn array(&self, items: impl IntoIterator<Item = Value<'a>>) -> Result<Value<'a>> {
        let mut array = Buffer::new(self);
        for item in items {
            array.push(item)?;
        }
        Ok(Value::Array(array.finish()))
    }

    /// A map of those `entries` whose value is defined. Of equal keys the last wins.
    pub(crate) fn map<'k: 'a>(
        &self,
        entries: impl IntoIterator<Item = (&'k str, Value<'a>)>,
    ) -> Result<Value<'a>> {
        let mut map = Buffer::<Entry<'a>>::new(self);
        for (key, value) in entries {
            self.step(1)?;
            if value.is_defined() {
                map.push((key.as_bytes(), value))?;
            }
        }
        Ok(into_map(map.finish()))
    }
}
