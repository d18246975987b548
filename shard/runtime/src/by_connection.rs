//! A sparse map from connections to optional state.

use shard_engine::ConnectionKey;

const CHUNK: usize = 256;

type Chunk<T> = Box<[Option<Box<T>>; CHUNK]>;

/// Values indexed by connection key. Slots are allocated in chunks, when the first value of a chunk is inserted.
pub(crate) struct ByConnection<T>(Vec<Option<Chunk<T>>>);

impl<T> Default for ByConnection<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> ByConnection<T> {
    /// Inserts the value for a connection that has none yet.
    pub(crate) fn insert(&mut self, key: ConnectionKey, value: Box<T>) {
        let index = key.index() as usize;
        if self.0.len() <= index / CHUNK {
            self.0.resize_with(index / CHUNK + 1, || None);
        }
        let chunk = self.0[index / CHUNK].get_or_insert_with(|| Box::new([const { None }; CHUNK]));
        chunk[index % CHUNK] = Some(value);
    }

    /// Returns a connection's value. The key's generation is not checked, so the connection must still exist.
    pub(crate) fn get_mut(&mut self, key: ConnectionKey) -> Option<&mut T> {
        let index = key.index() as usize;
        self.0.get_mut(index / CHUNK)?.as_mut()?[index % CHUNK].as_deref_mut()
    }

    pub(crate) fn remove(&mut self, key: ConnectionKey) -> Option<Box<T>> {
        let index = key.index() as usize;
        self.0.get_mut(index / CHUNK)?.as_mut()?[index % CHUNK].take()
    }
}
