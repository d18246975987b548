//! What nodes tell each other of a register: its feed.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use cluster_link::link::Change;
use store_model::Stamp;
use tokio::sync::watch;

use super::keys::{
    Batch, FeedId, GONE, HEAD, Known, READ, place_key, read_key, split_place, write_head,
};
use super::{Clock, Head, Register, stamp};
use crate::chance;

/// Changes that are told at once, at the most.
pub(super) const TOLD_AT_ONCE: usize = 1000;

/// Bytes of texts behind which no more are told at once.
pub(super) const TOLD_BYTES: usize = 1 << 20;

/// Behind the latest time that a clock shows, in the year 6429. After a later one no change would be the last any more.
const TIME_MAX: u64 = u64::MAX / 2;

/// What another node has told.
#[derive(Debug)]
pub(crate) struct News {
    /// In which feed.
    pub(crate) feed: FeedId,
    /// The last place of it that was read then.
    pub(crate) place: u64,
    /// The reader's own feed, from which the other node has told nothing.
    pub(crate) own: FeedId,
    /// Each key once.
    pub(crate) changes: Vec<Change>,
}

impl Register {
    /// Those changes that are later than what is known here, of each key one. What no node writes is left out: it would damage
    /// the book.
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
    /// Also if the feed has begun anew since the other node was asked.
    pub(crate) fn merge(&self, news: &News, head: Head<'_>) -> io::Result<()> {
        let mut clock = self.changing();
        if clock.feed != news.own {
            return Err(io::Error::other(
                "the other node needs a full resynchronization",
            ));
        }
        let mut batch = Batch::default();
        batch.put(read_key(&news.feed), news.place.to_be_bytes().to_vec());
        self.write(
            &mut clock,
            &news.changes,
            Some(news.feed),
            batch,
            Some(head),
        )
    }

    /// Another node has read the feed up to `place`. If that is more than there is, the folder is an older copy of itself: then
    /// the feed begins anew, so that others read all of it, and they are read from their starts. Until now they have left out what
    /// they had from here.
    pub(crate) fn compare(&self, feed: &FeedId, place: u64) -> io::Result<()> {
        let mut clock = self.changing();
        if clock.feed != *feed || place <= clock.place {
            return Ok(());
        }
        let after = Clock {
            feed: chance()?,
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
        self.book
            .walk(&[READ], &mut visit)
            .map_err(io::Error::other)?;
        self.commit(&batch)?;
        *clock = after;
        self.places.send_replace((after.feed, after.place));
        Ok(())
    }

    /// What has changed behind a place of the feed, and the place up to which that is told. What comes from one of the feeds
    /// `but` is left out.
    pub(crate) fn since(&self, place: u64, but: &[FeedId]) -> io::Result<(u64, Vec<Change>)> {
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
        self.book
            .walk(&place_key(place), &mut visit)
            .map_err(io::Error::other)?;
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for (place, key) in found {
            let Some(Known { stamp, .. }) = self.known(&key)? else {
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

    /// Which feed is this book's.
    pub(crate) fn feed(&self) -> FeedId {
        self.places.borrow().0
    }

    /// Waits until it is another one than this.
    pub(crate) async fn until_anew(&self, feed: FeedId) {
        // It is as old as this.
        _ = self.places().wait_for(|(now, _)| *now != feed).await;
    }

    /// The last place in another node's feed that was read; 0: none.
    pub(crate) fn place_in(&self, feed: &FeedId) -> io::Result<u64> {
        let place = self.find(&read_key(feed))?;
        let place = place.and_then(|place| place.try_into().ok());
        Ok(place.map_or(0, u64::from_be_bytes))
    }

    /// Tells of the feed and its last place, whenever there is a new one.
    pub(crate) fn places(&self) -> watch::Receiver<(FeedId, u64)> {
        self.places.subscribe()
    }
}
