//! Takes in new entries, from their shard or from the store's writer, whichever comes first.
//!
//! Both bring the entries of a shard in order, and skip only those that have a position. So positions keep that order.

use core::sync::atomic::Ordering::Relaxed;
use std::sync::Arc;

use broker_control::Notified;
use shard_engine::BufferLevel;
use shard_runtime::AppendEvent;
use store_model::{Number, SharedAppend};

use super::Buffers;
use crate::lock;

impl Buffers {
    /// Handles an event on the thread of the store's writer.
    pub(super) fn handle_store(&self, event: AppendEvent<'_>) {
        let is_partitioned = self.backing.shards.get().is_some();
        match event {
            AppendEvent::Attached(first) => {
                self.backing.next_position.store(first.0, Relaxed);
                _ = self.backing.first_reported.set(first.0);
                for queue in lock(&self.queues).values() {
                    queue.appended.notify_waiters();
                }
            }
            AppendEvent::Releasing(releases) => {
                releases.extend(lock(&self.backing.releases).take());
            }
            AppendEvent::Writing(_) if is_partitioned => {}
            AppendEvent::Writing(entries) => self.place(entries),
            AppendEvent::Written(entries) if is_partitioned => self.add_each(
                entries,
                |it| &it.append,
                |queue, it| queue.add(Number(0), 1, BufferLevel::cost(it.append.output.len())),
            ),
            AppendEvent::Written(entries) => {
                for run in entries.chunk_by(|one, other| one.append.action == other.append.action) {
                    self.queue(&run[0].append.action).local.mark_written(run);
                }
            }
        }
    }

    /// The task that takes the entries which the shards offer. Without it, they arrive when the store writes them.
    pub(crate) async fn receive_offers(&self) {
        self.backing.attached.wait().await;
        self.backing.first_reported.wait().await;
        let (store, _) = self.backing.store.get().expect("it is attached");
        let (offers, mut entries) = (store.offers(), Vec::new());
        let Ok(notifier) = Notified::watch(offers.notifier()) else {
            return;
        };
        while let Ok(mut readiness) = notifier.readable().await {
            readiness.clear_ready();
            offers.receive(&mut entries);
            self.place(&entries);
            entries.clear();
        }
    }

    /// Adds those of `entries` to their buffers that are not there yet.
    pub(super) fn place(&self, entries: &[Arc<SharedAppend>]) {
        self.add_each(
            entries.iter().filter(|it| !it.is_placed()),
            |it| &it.append,
            |queue, it| queue.local.place(it, &queue.backing.next_position),
        );
    }
}
