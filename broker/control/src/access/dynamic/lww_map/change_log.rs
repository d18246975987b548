//! What nodes tell each other of a map: its change log.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use cluster_link::link::Change;
use store_model::Stamp;
use tokio::sync::watch;

use super::keys::{
    Batch, ChangeLogId, GONE, HEAD, KeyVersion, READ, place_key, read_key, split_place, write_head,
};
use super::{Clock, Head, LwwMap, stamp};
use crate::rng::random_bytes;

/// Changes that are told at once, at the most.
pub(super) const TOLD_AT_ONCE: usize = 1000;

/// Bytes of texts behind which no more are told at once.
pub(super) const TOLD_BYTES: usize = 1 << 20;

/// Behind the latest time that a clock shows, in the year 6429. After a later one no change would be the last any more.
const TIME_MAX: u64 = u64::MAX / 2;

/// What another node has told.
#[derive(Debug)]
pub(crate) struct RemoteChanges {
    /// In which change log.
    pub(crate) log: ChangeLogId,
    /// The last place of it that was read then.
    pub(crate) place: u64,
    /// The reader's own change log, from which the other node has told nothing.
    pub(crate) own: ChangeLogId,
    /// Each key once.
    pub(crate) changes: Vec<Change>,
}

impl LwwMap {
    /// Those changes that are later than what is known here, of each key one. What no node writes is left out: it would damage
    /// the map.
    pub(crate) fn newer(&self, changes: Vec<Change>) -> io::Result<Vec<Change>> {
        let mut newer = BTreeMap::new();
        for change in changes {
            let is_text = change.key.first().is_some_and(|first| *first < GONE);
            if !is_text || change.time > TIME_MAX {
                continue;
            }
            let known = self.known(&change.key)?.map(|known| known.stamp);
            let known = known.max(newer.get(&change.key).map(stamp));
            if known.is_none_or(|known| known < stamp(&change)) {
                newer.insert(change.key.clone(), change);
            }
        }
        Ok(newer.into_values().collect())
    }

    /// The same as [`Self::change`] for what another node has told, without what [`Self::newer`] has left out.
    ///
    /// # Errors
    ///
    /// Also if the change log has begun anew since the other node was asked.
    pub(crate) fn merge(&self, remote: &RemoteChanges, head: Head<'_>) -> io::Result<()> {
        let mut clock = self.changing();
        if clock.log != remote.own {
            return Err(io::Error::other(
                "the other node needs a full resynchronization",
            ));
        }
        let mut batch = Batch::default();
        batch.put(read_key(&remote.log), remote.place.to_be_bytes().to_vec());
        self.write(
            &mut clock,
            &remote.changes,
            Some(remote.log),
            batch,
            Some(head),
        )
    }

    /// Another node has read the change log up to `place`. If that is more than there is, the folder is an older copy of itself: then
    /// the change log begins anew, so that others read all of it, and they are read from their starts. Until now they have left out what
    /// they had from here.
    pub(crate) fn compare(&self, log: &ChangeLogId, place: u64) -> io::Result<()> {
        let mut clock = self.changing();
        if clock.log != *log || place <= clock.place {
            return Ok(());
        }
        let after = Clock {
            log: random_bytes()?,
            ..*clock
        };
        let mut batch = Batch::default();
        batch.put(vec![HEAD], write_head(&after));
        let mut visit = |key: &[u8], _: &[u8]| {
            if key.first() != Some(&READ) {
                return ControlFlow::Break(());
            }
            batch.drop(key.to_vec());
            ControlFlow::Continue(())
        };
        self.table
            .walk(&[READ], &mut visit)
            .map_err(io::Error::other)?;
        self.commit(&batch)?;
        *clock = after;
        self.places.send_replace((after.log, after.place));
        Ok(())
    }

    /// What has changed behind a place of the change log, and the place up to which that is told. What comes from one of the change logs
    /// `but` is left out.
    pub(crate) fn since(&self, place: u64, but: &[ChangeLogId]) -> io::Result<(u64, Vec<Change>)> {
        // Nothing changes between the reads.
        let _clock = self.changing();
        let (mut told, mut found, mut seen) = (place, Vec::new(), 0);
        let mut visit = |key: &[u8], text: &[u8]| {
            if let Some((place, source, name)) = split_place(key, text) {
                told = place;
                if !but.contains(source) {
                    found.push((place, name.to_vec()));
                }
            }
            seen += 1;
            if seen == TOLD_AT_ONCE {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        self.table
            .walk(&place_key(place), &mut visit)
            .map_err(io::Error::other)?;
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for (place, key) in found {
            let Some(KeyVersion { stamp, .. }) = self.known(&key)? else {
                continue;
            };
            let text = self.find(&key)?;
            bytes += text.as_ref().map_or(0, Vec::len);
            let Stamp { time, mark } = stamp;
            changes.push(Change {
                key,
                text,
                time,
                mark,
            });
            if bytes >= TOLD_BYTES {
                return Ok((place, changes));
            }
        }
        Ok((told, changes))
    }

    /// Which change log is this map's.
    pub(crate) fn log(&self) -> ChangeLogId {
        self.places.borrow().0
    }

    /// Waits until it is another one than this.
    pub(crate) async fn until_anew(&self, log: ChangeLogId) {
        // It is as old as this.
        _ = self.places().wait_for(|(now, _)| *now != log).await;
    }

    /// The last place in another node's change log that was read; 0: none.
    pub(crate) fn place_in(&self, log: &ChangeLogId) -> io::Result<u64> {
        let place = self.find(&read_key(log))?;
        let place = place.and_then(|place| place.try_into().ok());
        Ok(place.map_or(0, u64::from_be_bytes))
    }

    /// Tells of the change log and its last place, whenever there is a new one.
    pub(crate) fn places(&self) -> watch::Receiver<(ChangeLogId, u64)> {
        self.places.subscribe()
    }
}
