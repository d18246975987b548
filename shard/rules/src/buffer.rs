//! A growable array in the arena, charged to the budget.

use core::fmt;

use crate::context::Context;
use crate::error::Result;
use crate::{EvalError, Value};

/// The size of the first allocation.
const INITIAL_BYTES: usize = 128;

/// A `Vec` whose growth fails when the budget is used up.
#[derive(Debug)]
pub struct Buffer<'c, 'a, T> {
    pub(crate) context: &'c Context<'a>,
    items: &'a mut [T],
    len: usize,
}

impl<'c, 'a, T: Copy + Default> Buffer<'c, 'a, T> {
    /// An empty buffer.
    #[must_use]
    pub fn new(context: &'c Context<'a>) -> Self {
        Self {
            context,
            items: &mut [],
            len: 0,
        }
    }

    /// Appends `item`.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn push(&mut self, item: T) -> Result<()> {
        self.extend(&[item])
    }

    /// Appends `items`.
    ///
    /// # Errors
    ///
    /// The budget is used up.
    pub fn extend(&mut self, items: &[T]) -> Result<()> {
        let end = self.len + items.len();
        if end > self.items.len() {
            self.grow(end)?;
        }
        self.items[self.len..end].copy_from_slice(items);
        self.len = end;
        Ok(())
    }

    fn grow(&mut self, needed: usize) -> Result<()> {
        let doubled = (2 * self.items.len()).max(INITIAL_BYTES / size_of::<T>());
        let grown = self.context.allocate(needed.max(doubled))?;
        grown[..self.len].copy_from_slice(&self.items[..self.len]);
        self.items = grown;
        Ok(())
    }

    /// The number of items so far.
    #[must_use]
    pub const fn position(&self) -> usize {
        self.len
    }

    /// Removes the items from `position` on.
    pub fn truncate(&mut self, position: usize) {
        self.len = self.len.min(position);
    }

    /// Its content.
    #[must_use]
    pub fn finish(self) -> &'a mut [T] {
        &mut self.items[..self.len]
    }
}

impl Buffer<'_, '_, u8> {
    pub(crate) fn push_char(&mut self, character: char) -> Result<()> {
        self.extend(character.encode_utf8(&mut [0; 4]).as_bytes())
    }

    /// Makes `write!` return an [`EvalError`].
    pub(crate) fn write_fmt(&mut self, arguments: fmt::Arguments<'_>) -> Result<()> {
        fmt::write(self, arguments).map_err(|_| EvalError::Memory)
    }
}

impl fmt::Write for Buffer<'_, '_, u8> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.extend(text.as_bytes()).map_err(|_| fmt::Error)
    }
}

impl<'a> From<Buffer<'_, 'a, u8>> for Value<'a> {
    fn from(buffer: Buffer<'_, 'a, u8>) -> Self {
        Self::String(buffer.finish())
    }
}
