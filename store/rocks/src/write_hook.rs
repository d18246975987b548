//! A one-time callback before the store accepts new data from a client.

use std::sync::{Mutex, MutexGuard, PoisonError};

use store_model::{Operation, StreamWrite};

use crate::Store;

/// Runs on the writer thread, which waits for it.
pub type WriteCallback = Box<dyn FnOnce() + Send>;

/// Holds the callback until it runs.
#[derive(Default)]
pub(crate) struct WriteHook(Mutex<Option<WriteCallback>>);

impl WriteHook {
    /// Runs the callback if `operations`, which are not written yet, have client data.
    pub(crate) fn before(&self, operations: &[Operation]) {
        let callback = self
            .lock()
            .take_if(|_| operations.iter().any(is_client_data));
        if let Some(callback) = callback {
            callback();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<WriteCallback>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Store {
    /// Calls `callback` once, before the next message or subscription change outside of replicated partitions is written. It
    /// replaces an earlier callback.
    pub fn before_client_data(&self, callback: WriteCallback) {
        *self.database.write_hook.lock() = Some(callback);
    }
}

const fn is_client_data(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Append(_)
            | Operation::AppendAt(..)
            | Operation::Delay { .. }
            | Operation::DropRetained(_)
            | Operation::DropSubscription { .. }
            | Operation::Enqueue(_)
            | Operation::PutReplica { .. }
            | Operation::PutRetained(_)
            | Operation::PutSubscription(_)
            | Operation::Stream(_, StreamWrite::Put(_))
    )
}
