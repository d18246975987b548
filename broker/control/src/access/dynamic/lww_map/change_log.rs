//! Replication of a map through its change log.

use std::io;
use std::ops::ControlFlow;

use cluster_link::link::Change;
use store_model::LwwTimestamp;
use tokio::sync::watch;

use super::keys::{
    Batch, CLOCK, ChangeLogId, KeyVersion, READ_POSITION, TOMBSTONE, encode_clock, log_key,
    read_position_key, split_log_entry, split_version_key, version_key,
};
use super::{Clock, HeaderFn, LwwMap, stamp};
use crate::rng::random_bytes;

/// Maximum number of changes in a replication batch.
pub(super) const BATCH_CHANGES_MAX: usize = 1000;

/// A replication batch ends when its values reach this size.
pub(super) const BATCH_BYTES_MAX: usize = 1 << 20;

/// The highest accepted timestamp, in the year 6429. A later one could leave no room for a newer write.
const TIME_MAX: u64 = u64::MAX / 2;

/// A batch of changes received from another node.
#[derive(Debug)]
pub(crate) struct RemoteChanges {
    /// The sender's change log.
    pub(crate) log: ChangeLogId,
    /// The position in that log up to which the batch reaches.
    pub(crate) position: u64,
    /// The receiver's change log. The sender omitted the changes that came from it.
    pub(crate) own: ChangeLogId,
    /// At most one change per key.
    pub(crate) changes: Vec<Change>,
}

impl LwwMap {
    /// Keeps the newest change of each key, if it is newer than the local version. Drops changes with a reserved key or an
    /// impossible timestamp, which would corrupt the map.
    pub(crate) fn newer(&self, mut changes: Vec<Change>) -> io::Result<Vec<Change>> {
        changes.retain(|change| {
            let is_data_key = change.key.first().is_some_and(|first| *first < TOMBSTONE);
            is_data_key && change.time <= TIME_MAX
        });
        changes.sort_by(|a, b| a.key.cmp(&b.key).then_with(|| stamp(b).cmp(&stamp(a))));
        changes.dedup_by(|a, b| a.key == b.key);
        let mut versions = self.versions_before(&changes)?.into_iter();
        changes.retain(|change| {
            let version = versions.next().flatten();
            version.is_none_or(|version| version.stamp < stamp(change))
        });
        Ok(changes)
    }

    /// Applies a batch that [`Self::newer`] has filtered, and stores the read position.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error, or if the local change log was reset after the batch was requested.
    pub(crate) fn merge(&self, remote: &RemoteChanges, header: HeaderFn<'_>) -> io::Result<()> {
        let mut clock = self.lock_clock();
        if clock.log != remote.own {
            return Err(io::Error::other(
                "the other node needs a full resynchronization",
            ));
        }
        let mut batch = Batch::default();
        batch.put(
            read_position_key(&remote.log),
            remote.position.to_be_bytes().to_vec(),
        );
        self.write(
            &mut clock,
            &remote.changes,
            Some(remote.log),
            batch,
            Some(header),
        )
    }

    /// Resets the change log if another node has read it up to a `position` beyond its end.
    ///
    /// That means that the directory was rolled back to an older copy. The log gets a new ID, so that other nodes read all of
    /// it. Their logs are also read again from the start, because they omitted the changes that came from the old ID.
    pub(crate) fn reset_if_rolled_back(&self, log: &ChangeLogId, position: u64) -> io::Result<()> {
        let mut clock = self.lock_clock();
        if clock.log != *log || position <= clock.position {
            return Ok(());
        }
        let after = Clock {
            log: random_bytes()?,
            ..*clock
        };
        let mut batch = Batch::default();
        batch.put(vec![CLOCK], encode_clock(&after));
        let mut visit = |key: &[u8], _: &[u8]| {
            if key.first() != Some(&READ_POSITION) {
                return ControlFlow::Break(());
            }
            batch.delete(key.to_vec());
            ControlFlow::Continue(())
        };
        self.table
            .walk(&[READ_POSITION], &mut visit)
            .map_err(io::Error::other)?;
        self.commit(&batch)?;
        *clock = after;
        self.positions.send_replace((after.log, after.position));
        Ok(())
    }

    /// Returns the end position and the changes of the next batch after `position`. Omits changes that came from an
    /// `excluded` log.
    pub(crate) fn changes_since(
        &self,
        position: u64,
        excluded: &[ChangeLogId],
    ) -> io::Result<(u64, Vec<Change>)> {
        // Block writes, so that the reads are consistent.
        let _clock = self.lock_clock();
        let (mut end, mut found, mut seen) = (position, Vec::new(), 0);
        let mut visit = |key: &[u8], text: &[u8]| {
            if let Some((position, source, name)) = split_log_entry(key, text) {
                end = position;
                if !excluded.contains(source) {
                    found.push((position, name.to_vec()));
                }
            }
            seen += 1;
            if seen == BATCH_CHANGES_MAX {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        self.table
            .walk(&log_key(position), &mut visit)
            .map_err(io::Error::other)?;
        let versions = self.versions(found.iter().map(|(_, key)| key))?;
        let found = found.into_iter().zip(versions);
        let (positions, found): (Vec<_>, Vec<_>) = found
            .filter_map(|((position, key), version)| Some((position, (key, version?.stamp))))
            .unzip();
        let changes = self.with_values(found)?;
        if changes.len() < positions.len() {
            end = positions[changes.len() - 1];
        }
        Ok((end, changes))
    }

    /// Returns the latest changes of the next keys after `after`, deletions included. It is empty at the end of the map.
    pub(super) fn changes_by_key(&self, after: &[u8]) -> io::Result<Vec<Change>> {
        let _clock = self.lock_clock();
        let mut found = Vec::new();
        let mut visit = |key: &[u8], version: &[u8]| {
            let Some(key) = split_version_key(key).filter(|_| found.len() < BATCH_CHANGES_MAX)
            else {
                return ControlFlow::Break(());
            };
            if let Some(version) = KeyVersion::read(version) {
                found.push((key.to_vec(), version.stamp));
            }
            ControlFlow::Continue(())
        };
        self.table
            .walk(&version_key(after), &mut visit)
            .map_err(io::Error::other)?;
        self.with_values(found)
    }

    /// Reads the values of as many of the keys as fit a batch, and at least one.
    fn with_values(&self, found: Vec<(Vec<u8>, LwwTimestamp)>) -> io::Result<Vec<Change>> {
        let keys: Vec<_> = found.iter().map(|(key, _)| key.as_slice()).collect();
        let (mut values, mut bytes) = (Vec::new(), 0);
        let mut visit = |_, value: Option<&[u8]>| {
            bytes += value.map_or(0, <[u8]>::len);
            values.push(value.map(<[u8]>::to_vec));
            if bytes >= BATCH_BYTES_MAX {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        self.table
            .find_each(&keys, &mut visit)
            .map_err(io::Error::other)?;
        let change = |((key, LwwTimestamp { time, mark }), text)| Change {
            key,
            text,
            time,
            mark,
        };
        Ok(found.into_iter().zip(values).map(change).collect())
    }

    /// The ID of this map's change log.
    pub(crate) fn log(&self) -> ChangeLogId {
        self.positions.borrow().0
    }

    /// Waits until the change log's ID differs from `log`.
    pub(crate) async fn until_reset(&self, log: ChangeLogId) {
        // Cannot fail: `self` owns the sender.
        _ = self.positions().wait_for(|(now, _)| *now != log).await;
    }

    /// The position up to which another node's `log` has been read; 0 if it never was.
    pub(crate) fn read_position(&self, log: &ChangeLogId) -> io::Result<u64> {
        let position = self.find(&read_position_key(log))?;
        let position = position.and_then(|position| position.try_into().ok());
        Ok(position.map_or(0, u64::from_be_bytes))
    }

    /// Subscribes to the ID and last position of the change log.
    pub(crate) fn positions(&self) -> watch::Receiver<(ChangeLogId, u64)> {
        self.positions.subscribe()
    }
}
