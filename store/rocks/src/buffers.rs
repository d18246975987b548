//! Read access to action buffers from outside the shards.

use store_model::{Append, BufferKey, Number, VisitBuffer, measure_buffers, walk_buffer};

use crate::view::View;
use crate::{ReadError, Store};

/// Called on the writer's thread with a group's buffer entries and their positions, once it is written. It must not block.
pub type AppendListener = Box<dyn Fn(Vec<(Number, Append)>) + Send + Sync>;

impl Store {
    /// Visits a buffer's entries from `start`. Blocks on the disk, so shards must not call it.
    ///
    /// # Errors
    ///
    /// [`ReadError`]; some entries may have been visited.
    pub fn walk_buffer(
        &self,
        start: BufferKey<'_>,
        visit: &mut VisitBuffer<'_>,
    ) -> Result<(), ReadError> {
        walk_buffer(&View::of(&self.database), start, visit)
    }

    /// Visits the key and output size of each buffer entry in a partition. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// [`ReadError`]; some entries may have been visited.
    pub fn measure_buffers(
        &self,
        partition: u16,
        visit: &mut dyn FnMut(BufferKey<'_>, usize),
    ) -> Result<(), ReadError> {
        measure_buffers(&View::of(&self.database), partition, visit)
    }

    /// Has the writer thread move an entry that cannot be decoded into quarantine. It does not wait for that.
    pub fn quarantine_buffer_entry(&self, key: BufferKey<'_>) {
        let mut bytes = Vec::new();
        key.write_to(&mut bytes);
        self.database.damaged_keys().push((key.family(), bytes));
        if let Some(writer) = &self.writer {
            writer.thread().unpark();
        }
    }

    /// Entries at lower positions were written by earlier runs.
    #[must_use]
    pub const fn first_position(&self) -> Number {
        self.first
    }

    /// Sets the listener for new entries. Only the first call has an effect.
    pub fn on_append(&self, listener: AppendListener) {
        _ = self.database.on_append.set(listener);
    }
}
