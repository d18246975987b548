//! The Raft log and the vote.

use core::fmt::Debug;
use core::ops::RangeBounds;
use std::io;
use std::sync::{Arc, Mutex};

use cluster_link::FeatureLevel;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{EntryPayload, LogState, RaftLogReader};
use serde::{Deserialize, Serialize};

use super::{Folder, LOG, encode, lock};
use crate::Types;
use crate::raft::{Change, validate_entries};

#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Log {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: Vec<EntryOf<Types>>,
}

impl Log {
    /// Checks a log that was read from its file, which has no checksum.
    pub(super) fn validate(&self) -> Result<(), String> {
        validate_entries(self.purged, &self.entries)?;
        let last = self.entries.last().zip(self.vote);
        if last.is_some_and(|(last, vote)| vote.leader_id.term < last.log_id.leader_id.term) {
            return Err("the vote is older than the last log entry".to_owned());
        }
        Ok(())
    }

    /// The feature level that the entries need.
    pub(super) fn level(&self) -> FeatureLevel {
        let levels = self.entries.iter().filter_map(|entry| {
            let EntryPayload::Normal(Change::Map(change)) = &entry.payload else {
                return None;
            };
            Some(change.level())
        });
        levels.max().unwrap_or_default()
    }
}

/// Clones are readers of the same log.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    folder: Folder,
    id: u64,
    log: Arc<Mutex<Log>>,
}

impl LogStore {
    pub(super) fn new(folder: Folder, id: u64, log: Log) -> Self {
        let log = Arc::new(Mutex::new(log));
        Self { folder, id, log }
    }

    /// Returns when the change is durable.
    async fn change(&self, change: impl FnOnce(&mut Log)) -> io::Result<()> {
        let bytes = {
            let mut log = lock(&self.log);
            change(&mut log);
            encode(self.id, log.level(), &*log)?
        };
        self.folder.write(LOG, self.id, bytes).await
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        let log = lock(&self.log);
        let entries = log.entries.iter();
        let wanted = entries.filter(|entry| range.contains(&entry.log_id.index));
        Ok(wanted.cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(lock(&self.log).vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = lock(&self.log);
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.entries.last().map(|entry| entry.log_id).or(log.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.change(|log| log.vote = Some(*vote)).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
        I::IntoIter: Send,
    {
        let append = |log: &mut Log| {
            for entry in entries {
                let position = log
                    .entries
                    .binary_search_by_key(&entry.log_id.index, |it| it.log_id.index);
                match position {
                    Ok(position) => log.entries[position] = entry,
                    Err(position) => log.entries.insert(position, entry),
                }
            }
        };
        self.change(append).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let last = last.map(|last| last.index);
        self.change(|log| log.entries.retain(|entry| Some(entry.log_id.index) <= last))
            .await
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        self.change(|log| {
            log.purged = Some(last);
            log.entries.retain(|entry| entry.log_id.index > last.index);
        })
        .await
    }
}
