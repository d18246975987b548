//! A sparse map from connections to optional state.

use shard_engine::ConnectionKey;

const CHUNK: usize = 256;

/// Separate arrays, because pairs would be padded.
struct Chunk<T> {
    values: [Option<Box<T>>; CHUNK],
    generations: [u32; CHUNK],
}

/// Values indexed by connection key. Slots are allocated in chunks, when the first value of a chunk is inserted.
///
/// Queues and timers keep the keys of closed connections. Such a key never reaches the next connection with its index.
pub(crate) struct ByConnection<T>(Vec<Option<Box<Chunk<T>>>>);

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
        let chunk = self.0[index / CHUNK].get_or_insert_with(|| {
            Box::new(Chunk {
                values: [const { None }; CHUNK],
                generations: [0; CHUNK],
            })
        });
        chunk.values[index % CHUNK] = Some(value);
        chunk.generations[index % CHUNK] = key.generation();
    }

    pub(crate) fn get_mut(&mut self, key: ConnectionKey) -> Option<&mut T> {
        self.slot(key)?.as_deref_mut()
    }

    pub(crate) fn remove(&mut self, key: ConnectionKey) -> Option<Box<T>> {
        self.slot(key)?.take()
    }

    fn slot(&mut self, key: ConnectionKey) -> Option<&mut Option<Box<T>>> {
        let index = key.index() as usize;
        let chunk = self.0.get_mut(index / CHUNK)?.as_mut()?;
        let is_current = chunk.generations[index % CHUNK] == key.generation();
        is_current.then_some(&mut chunk.values[index % CHUNK])
    }
}

#[cfg(test)]
mod tests {
    use shard_table::Slab;

    use super::*;

    #[test]
    fn the_key_of_a_closed_connection_does_not_reach_its_successor() {
        let mut keys = Slab::new();
        let closed: ConnectionKey = keys.insert(());
        keys.remove(closed);
        let successor = keys.insert(());
        assert_eq!(successor.index(), closed.index());
        let mut states = ByConnection::default();
        states.insert(successor, Box::new(7));
        assert_eq!(states.get_mut(closed), None);
        assert_eq!(states.remove(closed), None);
        assert_eq!(states.remove(successor), Some(Box::new(7)));
    }
}
