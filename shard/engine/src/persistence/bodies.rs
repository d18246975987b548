//! Messages read back from the store, shared among the sessions that read them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use store_model::{Number, StoredEntry};
use wire_message::Message;

/// The number of entries checked for dead references on each insert.
const PRUNED_PER_INSERT: usize = 2;

/// Weak references to the shared messages in memory, by store sequence number.
#[derive(Debug, Default)]
pub(crate) struct Bodies {
    known: BTreeMap<Number, Weak<Message>>,
    /// The next key to prune.
    cursor: u64,
}

impl Bodies {
    /// Replaces each shared message by the copy that is in memory already, if there is one.
    pub(crate) fn share(&mut self, entries: &mut [StoredEntry]) {
        for entry in entries.iter_mut().filter(|entry| entry.is_shared) {
            // Partitions that had different leaders may use one number for different messages.
            let (number, is_unique) = (entry.number, entry.queued.session.partition().is_none());
            if let Some(message) = self.known.get(&number).and_then(Weak::upgrade)
                && (is_unique || message == entry.message)
            {
                entry.message = message;
            } else {
                (0..PRUNED_PER_INSERT).for_each(|_| self.prune_next());
                self.known.insert(number, Arc::downgrade(&entry.message));
            }
        }
    }

    fn prune_next(&mut self) {
        let Some((&number, message)) = self.known.range(Number(self.cursor)..).next() else {
            self.cursor = 0;
            return;
        };
        self.cursor = number.0 + 1;
        if message.strong_count() == 0 {
            self.known.remove(&number);
        }
    }
}
