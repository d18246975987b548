//! Raises `$events/sys/audit` for the entries of the audit log.

use std::sync::{Arc, Mutex};

use shard_engine::Discard;
use shard_rules::EventKind;
use tokio::sync::Notify;

use crate::integration::Shared;
use crate::worker::{Input, Stream, Worker};
use crate::{Integration, lock};

/// Entries that wait for the rules. Full: further ones are discarded and counted, and appear only in the audit log.
const WAITING_MAX: usize = 16_384;

/// The entries on which the rules have not run yet.
#[derive(Default)]
pub(crate) struct AuditEvents {
    waiting: Mutex<Vec<String>>,
    added: Notify,
}

impl Integration {
    /// Queues an audit entry for the rules. `json` is called only if a rule selects it.
    pub fn raise_audit(&self, json: impl FnOnce() -> String) {
        let shared = &self.0;
        let set = Arc::clone(&shared.rule_sets.borrow().workers);
        if set.selecting(EventKind::Audit).is_empty() {
            return;
        }
        let mut waiting = lock(&shared.audit.waiting);
        if waiting.len() < WAITING_MAX {
            waiting.push(json());
            shared.audit.added.notify_one();
        } else {
            shared.discard(Discard::BufferFull, 1, "$events/sys/audit");
        }
    }
}

/// Runs the rules on the queued entries, in their order.
pub(crate) async fn run_rules(shared: Arc<Shared>) {
    loop {
        shared.audit.added.notified().await;
        let entries = core::mem::take(&mut *lock(&shared.audit.waiting));
        let inputs = entries.into_iter().map(Input::Audit);
        // It fails only when the broker stops.
        _ = Worker::new(Stream::Audit).run(&shared, inputs).await;
    }
}
