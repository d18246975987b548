//! Selects the entries to evict from a full queue.

use core::ops::Bound;
use std::collections::BTreeSet;

use wire_message::Qos;

use super::{Reader, continue_if};
use crate::limits::{CHUNK_BYTES_MAX, CHUNK_ENTRIES_MAX};
use crate::{Entry, EntryKey, EntryPlace, Family, FlightStage, Number, Source, Stored};

/// Length of the session and priority prefix of a queue key.
const PRIORITY_END: usize = 9;

impl<S: Source> Reader<'_, S> {
    /// The oldest entries not in flight, from the lowest priority up to `max_priority` that has any.
    pub(super) fn oldest(
        &mut self,
        after: EntryKey,
        max_priority: u8,
        only_qos0: bool,
    ) -> Result<Vec<(EntryPlace, u64)>, S::Error> {
        let (source, session) = (self.source, after.session);
        // Lower priorities sort last.
        let last = source.last_key(Family::Queue, &session.0.to_be_bytes())?;
        let Some(last) = last else {
            return Ok(Vec::new());
        };
        let Ok(lowest) = EntryKey::decode(&last) else {
            self.quarantine(Family::Queue, &last);
            return Ok(Vec::new());
        };
        let inflight = self.inflight(session)?;
        let is_wanted = |number: Number, entry: &Entry<'_>| {
            let is_sent = entry.packet_id.is_some() || inflight.contains(&number);
            !is_sent && (!only_qos0 || entry.qos == Qos::AtMostOnce)
        };
        for priority in lowest.priority..=max_priority {
            let mut first = Vec::new();
            let number = Number(0);
            EntryKey {
                session,
                priority,
                number,
            }
            .write_to(&mut first);
            let prefix = first.get(..PRIORITY_END).unwrap_or(&first);
            if after.number != number && after.priority == priority {
                let mut key = Vec::new();
                after.write_to(&mut key);
                let candidates = self.oldest_from(prefix, Bound::Excluded(&key), is_wanted)?;
                if !candidates.is_empty() {
                    return Ok(candidates);
                }
                if only_qos0 {
                    continue;
                }
            }
            let candidates = self.oldest_from(prefix, Bound::Unbounded, is_wanted)?;
            if !candidates.is_empty() {
                return Ok(candidates);
            }
        }
        Ok(Vec::new())
    }

    /// The first matching entries of one priority, starting at `from`.
    fn oldest_from(
        &mut self,
        prefix: &[u8],
        from: Bound<&[u8]>,
        is_wanted: impl Fn(Number, &Entry<'_>) -> bool,
    ) -> Result<Vec<(EntryPlace, u64)>, S::Error> {
        let (source, mut candidates) = (self.source, Vec::new());
        let (mut bytes, mut failed) = (0, None);
        source.walk(Family::Queue, prefix, from, &mut |key, value| {
            let Ok(Stored::Entry(entry_key, entry)) = Stored::decode(Family::Queue, key, value)
            else {
                self.quarantine(Family::Queue, key);
                return continue_if(true);
            };
            if is_wanted(entry_key.number, &entry) {
                match self.with_message(entry_key, &entry) {
                    Ok(Some(stored)) => {
                        let cost = stored.message.cost_bytes();
                        bytes += cost;
                        candidates.push((stored.place(), cost as u64));
                    }
                    Ok(None) => self.quarantine(Family::Queue, key),
                    Err(error) => failed = Some(error),
                }
            }
            continue_if(
                candidates.len() < CHUNK_ENTRIES_MAX && bytes < CHUNK_BYTES_MAX && failed.is_none(),
            )
        })?;
        failed.map_or(Ok(candidates), Err)
    }

    /// The numbers of entries that were sent after they were stored, and are not acknowledged.
    pub(super) fn inflight(&mut self, session: Number) -> Result<BTreeSet<Number>, S::Error> {
        let flights = self.flights(session)?.into_iter();
        let number = |stage| match stage {
            FlightStage::Released => None,
            FlightStage::Sent { number, .. } => Some(number),
        };
        Ok(flights.filter_map(|one| number(one.flight.stage)).collect())
    }
}
