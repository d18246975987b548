//! Bounds how much of a buffer an action has in memory.

use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::Arc;

use tokio::sync::Notify;

use crate::contract::Batching;
use crate::limits::{
    BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, DEFERRED_MAX, WINDOW_BYTES, WINDOW_ENTRIES,
};
use crate::{Buffer, Entry};

/// An unfinished entry. While it is deferred, only the buffer has its content.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) position: u64,
    pub(super) key: u64,
    bytes: u32,
    pub(super) is_retried: bool,
    content: Option<Box<Content>>,
}

/// An entry that takes room in the window until it is dropped.
#[derive(Debug)]
struct Content(Entry, Arc<Usage>);

#[derive(Debug, Default)]
struct Usage {
    entries: AtomicUsize,
    bytes: AtomicUsize,
}

impl Message {
    /// A message without its content.
    pub(super) fn new(position: u64, key: u64, bytes: usize) -> Self {
        Self {
            position,
            key,
            bytes: bytes.try_into().unwrap_or(u32::MAX),
            is_retried: false,
            content: None,
        }
    }

    /// A copy without the content.
    pub(super) const fn deferred(&self) -> Self {
        Self {
            content: None,
            ..*self
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes as usize
    }

    pub(super) fn entry(&self) -> Option<&Entry> {
        self.content.as_ref().map(|it| &it.0)
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        self.1.entries.fetch_sub(1, Relaxed);
        self.1.bytes.fetch_sub(self.0.output.len(), Relaxed);
    }
}

/// The entries of a buffer that have been read and are not finished.
pub(super) struct Window {
    buffer: Arc<dyn Buffer>,
    entries_max: usize,
    bytes_max: usize,
    /// Of those in memory.
    usage: Arc<Usage>,
    /// Including the deferred ones.
    unfinished: AtomicUsize,
    freed: Notify,
}

impl Window {
    pub(super) fn new(buffer: Arc<dyn Buffer>, batching: Batching) -> Self {
        // Batches that wait must be able to fill, while one more is being sent.
        let waiting = if batching.time.is_zero() {
            0
        } else {
            batching.inflight + 1
        };
        Self {
            buffer,
            entries_max: (batching.size * waiting).clamp(WINDOW_ENTRIES, 2 * BATCH_ENTRIES_MAX),
            bytes_max: (batching.bytes * waiting).clamp(WINDOW_BYTES, 2 * BATCH_BYTES_MAX),
            usage: Arc::default(),
            unfinished: AtomicUsize::new(0),
            freed: Notify::new(),
        }
    }

    /// Prepares for reading from the start. All messages must have been dropped.
    pub(super) fn reset(&self) {
        self.unfinished.store(0, Relaxed);
    }

    /// Waits for room in the window, and for entries from the position `from` on.
    pub(super) async fn read(&self, from: u64) -> Result<Vec<Message>, String> {
        let (count, bytes) = loop {
            if let Some(room) = self.room() {
                break room;
            }
            self.freed.notified().await;
        };
        let entries = self.buffer.read(from, count, bytes).await?;
        let bytes = entries.iter().map(|it| it.output.len()).sum();
        self.unfinished.fetch_add(entries.len(), Relaxed);
        self.usage.entries.fetch_add(entries.len(), Relaxed);
        self.usage.bytes.fetch_add(bytes, Relaxed);
        let message = |entry: Entry| {
            let mut message = Message::new(entry.position, entry.key, entry.output.len());
            message.content = Some(Box::new(Content(entry, Arc::clone(&self.usage))));
            message
        };
        Ok(entries.into_iter().map(message).collect())
    }

    /// The entry of each message. Messages that have left the buffer are removed.
    pub(super) async fn load(&self, messages: &mut Vec<Message>) -> Result<Vec<Entry>, String> {
        let deferred = messages.iter().filter(|it| it.content.is_none());
        let mut positions: Vec<_> = deferred.map(|it| it.position).collect();
        let mut fetched = Vec::new();
        if !positions.is_empty() {
            positions.sort_unstable();
            fetched = self.buffer.fetch(&positions).await?;
            self.unfinished
                .fetch_sub(positions.len() - fetched.len(), Relaxed);
        }
        let mut entries = Vec::with_capacity(messages.len());
        messages.retain(|message| {
            let found = fetched.binary_search_by_key(&message.position, |it| it.position);
            let entry = message.entry().or(found.ok().map(|at| &fetched[at]));
            entries.extend(entry.cloned());
            entry.is_some()
        });
        Ok(entries)
    }

    /// Removes `entries` from the buffer.
    pub(super) fn finish(&self, entries: &[Entry]) {
        let positions: Vec<_> = entries.iter().map(|it| it.position).collect();
        self.buffer.finish(&positions);
        self.unfinished.fetch_sub(entries.len(), Relaxed);
    }

    /// Lets the reader go on if messages have been finished or deferred.
    pub(super) fn wake_reader(&self) {
        self.freed.notify_one();
    }

    /// Completes when entries pass to another node after this call. Reading must then start over.
    pub(super) fn revoked(&self) -> impl Future<Output = ()> + use<> {
        let revocations = self.buffer.revocations();
        async move {
            if let Some(mut revocations) = revocations
                && revocations.changed().await.is_ok()
            {
                return;
            }
            core::future::pending::<()>().await;
        }
    }

    /// How many entries and bytes to read. A backlog is not read in smaller parts than these.
    fn room(&self) -> Option<(usize, usize)> {
        let excess = self.unfinished.load(Relaxed).saturating_sub(DEFERRED_MAX);
        let used = self.usage.entries.load(Relaxed).max(excess);
        let count = self.entries_max.saturating_sub(used);
        let bytes = self
            .bytes_max
            .saturating_sub(self.usage.bytes.load(Relaxed));
        (count >= 1024 && bytes >= 1 << 18).then_some((count.min(4096), bytes.min(1 << 20)))
    }
}
