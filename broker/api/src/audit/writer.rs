//! Writes this node's audit entries in batches, and hands them to the rules.

use core::time::Duration;
use std::collections::BTreeMap;

use broker_control::BrokerHandle;
use broker_integration::Integration;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::warn;

use super::store::{Line, Log, OWN};
use super::{AuditRecord, AuditRow, SharedStore};
use crate::request::time;

/// Capacity of the write queue. Full: the next request waits.
pub(super) const QUEUE_MAX: usize = 4096;

/// The pause after a batch for which no request waits, so that frequent entries share their writes.
const PAUSE: Duration = Duration::from_millis(20);

/// An entry to be written.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) log: Log,
    pub(super) entry: AuditRecord,
    /// Gets its sequence number once it is written.
    pub(super) done: Option<oneshot::Sender<u64>>,
}

/// The task that writes the entries.
pub(super) struct Writer {
    pub(super) broker: BrokerHandle,
    pub(super) integration: Integration,
    pub(super) store: SharedStore,
    /// The sequence number of the last entry.
    pub(super) written: watch::Sender<u64>,
}

impl Writer {
    pub(super) async fn run(self, mut queue: mpsc::Receiver<Pending>) {
        let last = self.store.with(|store| Ok(store.last_sequence(OWN)));
        let (mut sequence, mut batch) = (last.await.unwrap_or(0), Vec::new());
        while queue.recv_many(&mut batch, QUEUE_MAX).await > 0 {
            let (node, now_us) = (self.broker.node().name, time::now().0 * 1000);
            let (mut logs, mut waiting) = (BTreeMap::<Log, Vec<Line>>::new(), Vec::new());
            for Pending { log, entry, done } in batch.drain(..) {
                sequence = now_us.max(sequence + 1);
                let line = Line {
                    node: node.clone(),
                    sequence,
                    entry,
                };
                let row = || serde_json::to_string(&AuditRow::new(log, line.clone()));
                self.integration.raise_audit(|| row().unwrap_or_default());
                logs.entry(log).or_default().push(line);
                waiting.extend(done);
            }
            for (log, lines) in logs {
                let written = self.store.with(move |it| it.append(OWN, log, &lines));
                if let Err(error) = written.await {
                    warn!(code = "audit_not_written", %error, "Could not write entries to the audit log");
                }
            }
            self.written.send_replace(sequence);
            if waiting.is_empty() {
                tokio::time::sleep(PAUSE).await;
            }
            for done in waiting {
                _ = done.send(sequence);
            }
        }
    }
}
