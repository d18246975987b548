//! Read access to action buffers from outside the shards.

use std::sync::Arc;

use store_model::{
    BufferKey, Number, Release, SharedAppend, VisitBuffer, measure_buffers, walk_buffer,
};

use crate::view::View;
use crate::{ReadError, Store};

/// Called on the writer's thread. It must not block.
pub type AppendListener = Box<dyn Fn(AppendEvent<'_>) + Send + Sync>;

/// What the writer tells its [`AppendListener`] about the entries outside any partition.
#[derive(Debug)]
pub enum AppendEvent<'a> {
    /// The first event. All entries so far are written, at positions below this one.
    Attached(Number),
    /// These entries are written next. The listener [places](SharedAppend::place) either all entries or none.
    Writing(&'a [Arc<SharedAppend>]),
    /// The listener may add deletions to a group that has an entry or a release.
    Releasing(&'a mut Vec<Release>),
    /// These entries can be read, unless they were confirmed before.
    Written(&'a [Arc<SharedAppend>]),
}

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
        self.wake_writer();
    }

    /// Entries at lower positions were written by earlier runs.
    #[must_use]
    pub const fn first_position(&self) -> Number {
        self.first
    }

    /// Sets the listener for new entries. Only the first call has an effect.
    pub fn on_append(&self, listener: AppendListener) {
        _ = self.database.on_append.set(listener);
        self.wake_writer();
    }

    fn wake_writer(&self) {
        if let Some(writer) = &self.writer {
            writer.thread().unpark();
        }
    }
}
