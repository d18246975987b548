//! The reading end of one buffer, on a single node or in a cluster.

use core::ops::ControlFlow;
use core::time::Duration;
use std::sync::Arc;

use async_trait::async_trait;
use broker_connectors::{Buffer, Depth, Entry};
use shard_engine::BufferLevel;
use store_model::{BufferKey, Number};
use tokio::sync::{Notify, OnceCell, watch};

use super::local::Local;
use super::partitioned::Partitioned;
use super::quarantine::{DAMAGED, validate};
use super::{Backing, RELEASED_MAX};
use crate::{blocking, lock};

/// How long a purge waits for an entry that is counted and not yet written.
const PURGE_TIMEOUT: Duration = Duration::from_secs(2);

/// One buffer.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) name: Arc<str>,
    /// Its fill level in entries and bytes, which the shards share.
    pub(crate) level: Arc<BufferLevel>,
    pub(super) backing: Arc<Backing>,
    /// Set when `level` includes the entries of earlier processes.
    counted: OnceCell<()>,
    /// Wakes its readers when it has new entries.
    pub(super) appended: Notify,
    pub(super) local: Local,
    /// Takes the place of `local` on a cluster node.
    pub(super) partitioned: Arc<Partitioned>,
}

impl Queue {
    pub(super) fn new(name: &str, level: Arc<BufferLevel>, backing: Arc<Backing>) -> Self {
        Self {
            name: name.into(),
            level,
            backing,
            counted: OnceCell::new(),
            appended: Notify::new(),
            local: Local::default(),
            partitioned: Arc::default(),
        }
    }

    /// Adds the entries of earlier processes to the level, once.
    pub(crate) async fn count(&self) -> Result<(), String> {
        let count = async || {
            let Some((store, first)) = self.backing.store.get().cloned() else {
                return Ok(());
            };
            let (name, backing) = (Arc::clone(&self.name), Arc::clone(&self.backing));
            let (entries, bytes) = blocking(move || {
                let (mut entries, mut bytes, mut damaged) = (0, 0, Vec::new());
                let key = |position| BufferKey {
                    action: &name,
                    position,
                };
                store.walk_buffer(key(Number(0)), &mut |position, entry| {
                    match entry {
                        // The damage may be in the position, which would move readers past intact entries.
                        Err(_) => damaged.push(position),
                        Ok(entry) if position < first => {
                            entries += 1;
                            bytes += BufferLevel::cost(entry.output.len());
                        }
                        Ok(_) => {}
                    }
                    ControlFlow::Continue(())
                })?;
                for position in damaged {
                    backing.quarantine.insert(&store, key(position), DAMAGED);
                }
                Ok((entries, bytes))
            })
            .await?;
            if self.is_partitioned() {
                self.add(Number(0), entries, bytes);
            } else {
                self.level.add(entries, bytes);
            }
            Ok(())
        };
        self.counted.get_or_try_init(count).await.copied()
    }

    /// Discards all entries, because their action or rule is deleted. Returns how many.
    pub(crate) async fn purge(&self) -> u64 {
        let mut purged = 0;
        while self.count().await.is_ok() && self.depth().entries > 0 {
            let read =
                tokio::time::timeout(PURGE_TIMEOUT, self.read(0, RELEASED_MAX, 16 << 20)).await;
            let entries = read.ok().and_then(Result::ok).unwrap_or_default();
            let Some(last) = entries.last() else { break };
            self.release(last.position + 1);
            purged += entries.len() as u64;
        }
        purged
    }

    /// The unfinished entries from `from` on. It does not wait, and they cannot be released.
    pub(crate) async fn peek(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        if self.is_partitioned() {
            self.read_merged(from, max_entries, max_bytes).await
        } else {
            self.peek_local(from, max_entries, max_bytes).await
        }
    }

    /// Finishes the entries before the position `below` that have been read.
    pub(crate) fn release(&self, below: u64) {
        let positions: Vec<_> = if self.is_partitioned() {
            let merge = lock(&self.partitioned.merge);
            merge
                .merged(0)
                .map(|it| it.0)
                .take_while(|it| *it < below)
                .collect()
        } else {
            self.local.unfinished_below(below)
        };
        self.finish(&positions);
    }

    fn is_unfinished(&self, position: u64) -> bool {
        if self.is_partitioned() {
            lock(&self.partitioned.merge).location(position).is_some()
        } else {
            self.local.is_unfinished(position)
        }
    }

    /// Takes those of the first `count` entries that cannot be decoded out of `entries` and out of the buffer.
    fn set_aside_invalid(&self, entries: &mut Vec<Entry>, count: usize) {
        let Some((store, _)) = self.backing.store.get() else {
            return;
        };
        let action = &*self.name;
        let invalid = entries.extract_if(..count.min(entries.len()), |entry| {
            let Err(error) = validate(action, &entry.output) else {
                return false;
            };
            if let Some(position) = self.forget(entry.position) {
                let key = BufferKey { action, position };
                self.backing.quarantine.insert(store, key, &error);
            }
            true
        });
        invalid.for_each(drop);
    }

    /// Stops counting an entry that has been read, without deleting it. Returns its number in the store.
    fn forget(&self, position: u64) -> Option<Number> {
        if self.is_partitioned() {
            return self.update(|merge| Some(merge.forget(position)?.number));
        }
        self.forget_local(position)
    }
}

#[async_trait]
impl Buffer for Queue {
    async fn read(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String> {
        self.count().await?;
        loop {
            let (mut entries, stored) = if self.is_partitioned() {
                let entries = self.await_merged(from, max_entries, max_bytes).await?;
                (entries, usize::MAX)
            } else {
                self.await_local(from, max_entries, max_bytes).await?
            };
            self.set_aside_invalid(&mut entries, stored);
            if !entries.is_empty() {
                return Ok(entries);
            }
        }
    }

    async fn fetch(&self, positions: &[u64]) -> Result<Vec<Entry>, String> {
        let mut positions = positions.to_vec();
        positions.retain(|it| self.is_unfinished(*it));
        let mut entries = if self.is_partitioned() {
            self.fetch_merged(positions.clone()).await?
        } else {
            self.fetch_local(&positions).await?
        };
        self.set_aside_invalid(&mut entries, usize::MAX);
        positions.retain(|at| entries.binary_search_by_key(at, |it| it.position).is_err());
        if positions.iter().any(|it| self.is_unfinished(*it)) {
            return Err("an entry of the buffer is missing from the store".to_owned());
        }
        Ok(entries)
    }

    fn finish(&self, positions: &[u64]) {
        if self.is_partitioned() {
            self.update(|merge| merge.release(positions));
        } else if !self.finish_local(positions) {
            return;
        }
        self.backing.released.notify_one();
    }

    fn revocations(&self) -> Option<watch::Receiver<()>> {
        Some(self.partitioned.revoked.subscribe())
    }

    fn depth(&self) -> Depth {
        let (entries, bytes) = if self.is_partitioned() {
            lock(&self.partitioned.merge).size()
        } else {
            (self.level.entries(), self.level.bytes())
        };
        Depth {
            entries,
            bytes,
            appended: self.level.appended(),
            dropped: self.level.dropped(),
        }
    }
}

#[cfg(test)]
mod tests {
    use store_model::{Append, UnixMillis};

    use super::*;
    use crate::buffer::Buffers;

    #[tokio::test]
    async fn a_new_reader_starts_at_the_first_unfinished_entry() {
        let buffers = Buffers::default();
        let queue = buffers.queue("a");
        for output in [b"1", b"2", b"3"] {
            queue.level.append(output.len());
            let (action, rule) = ("a".into(), "r".into());
            buffers.push(&Append {
                action,
                order_key: 0,
                created: UnixMillis(0),
                rule,
                output: output[..].into(),
            });
        }
        let outputs = |entries: &[Entry]| {
            entries
                .iter()
                .map(|entry| entry.output[0])
                .collect::<Vec<_>>()
        };
        let first = queue.read(0, 2, 100).await.unwrap();
        assert_eq!(outputs(&first), b"12");
        queue.release(first[1].position);
        assert_eq!(queue.depth().entries, 2);
        assert_eq!(outputs(&queue.read(0, 10, 0).await.unwrap()), b"2");
        assert_eq!(outputs(&queue.read(0, 10, 100).await.unwrap()), b"23");
        queue.finish(&[3]);
        assert_eq!(outputs(&queue.read(0, 10, 100).await.unwrap()), b"2");
        assert_eq!(outputs(&queue.fetch(&[1, 2, 3]).await.unwrap()), b"2");
        assert_eq!(queue.purge().await, 1);
        assert_eq!((queue.depth().entries, queue.depth().bytes), (0, 0));
    }
}
