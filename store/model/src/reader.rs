//! Serves read requests from stored records.

mod log;
mod oldest;
mod scan;
mod stream;
mod topic_index;

use core::ops::{Bound, ControlFlow};
use std::collections::BTreeMap;
use std::sync::Arc;

use wire_message::{Message, Qos};

use crate::limits::{CHUNK_BYTES_MAX, CHUNK_ENTRIES_MAX};
use crate::{
    Answer, Body, BodyKey, Entry, EntryKey, Family, FlightStage, GroupEntries, Number, QueueChunk,
    Queued, Read, Source, Stored, StoredEntry, StoredFlight, StoredReceipt, WallClock, pool,
};

/// Serves reads from one [`Source`] and collects the keys of damaged records.
#[derive(Debug)]
pub struct Reader<'a, S> {
    source: &'a S,
    clock: WallClock,
    damaged: Vec<(Family, Vec<u8>)>,
}

/// Continues a scan if `wanted`.
const fn continue_if(wanted: bool) -> ControlFlow<()> {
    if wanted {
        ControlFlow::Continue(())
    } else {
        ControlFlow::Break(())
    }
}

impl<'a, S: Source> Reader<'a, S> {
    /// Reads from `source`; times are given on the clock of this process.
    #[must_use]
    pub const fn new(source: &'a S, clock: WallClock) -> Self {
        Self {
            source,
            clock,
            damaged: Vec::new(),
        }
    }

    /// Executes `read`.
    ///
    /// # Errors
    ///
    /// If the source cannot be read.
    pub fn answer(&mut self, read: &Read) -> Result<Answer, S::Error> {
        Ok(match read {
            // These need the state of `OpenSnapshots`.
            Read::CloseSnapshot { .. } | Read::Snapshot { .. } => Answer::Unreadable,
            Read::Delayed { after } => Answer::Delayed(self.delayed(*after)?),
            Read::Entries { places } => Answer::Queue(self.entries(places)?),
            Read::Flights { session } => Answer::Flights(self.flights(*session)?),
            Read::Log {
                partition,
                first,
                end,
            } => self.log(*partition, *first, *end)?,
            Read::LogState { partition } => self.log_state(*partition)?,
            Read::Measure { session } => self.measure(*session)?,
            Read::Oldest {
                after,
                priority,
                only_qos0,
            } => Answer::Oldest(self.oldest(*after, *priority, *only_qos0)?),
            Read::Outbox { partition, after } => Answer::Delayed(self.outbox(*partition, *after)?),
            Read::Queue { session, after } => Answer::Queue(self.queue(*session, *after)?),
            Read::Receipts { origin } => Answer::Receipts(self.receipts(*origin)?),
            Read::Retained { after } => Answer::Retained(self.retained(after.as_deref())?),
            Read::Sequences { partition, after } => {
                Answer::Sequences(self.sequences(*partition, *after)?)
            }
            Read::Sessions { after, until } => Answer::Sessions(self.sessions(*after, *until)?),
            Read::Stream(read) => Answer::Stream(Box::new(self.stream(read)?)),
        })
    }

    /// Takes the keys of the damaged records found so far, for quarantine.
    pub fn take_damaged(&mut self) -> Vec<(Family, Vec<u8>)> {
        core::mem::take(&mut self.damaged)
    }

    fn message(&self, body: &Body<'_>) -> Arc<Message> {
        Arc::new(body.message(self.clock).to_message())
    }

    fn quarantine(&mut self, family: Family, key: &[u8]) {
        self.damaged.push((family, key.to_vec()));
    }

    fn queue(&mut self, session: Number, after: Option<EntryKey>) -> Result<QueueChunk, S::Error> {
        let source = self.source;
        let prefix = session.0.to_be_bytes();
        let after = after.map(|after| key_bytes(|out| after.write_to(out)));
        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut chunk = QueueChunk::default();
        let (mut bytes, mut last, mut failed) = (0, None, None);
        source.walk(Family::Queue, &prefix, from, &mut |key, value| {
            if chunk.entries.len() == CHUNK_ENTRIES_MAX || bytes >= CHUNK_BYTES_MAX {
                chunk.after = last;
                return ControlFlow::Break(());
            }
            last = EntryKey::decode(key).ok().or(last);
            match self.entry(key, value) {
                Ok(Some(stored)) => {
                    bytes += stored.message.cost_bytes();
                    chunk.entries.push(stored);
                }
                Ok(None) => chunk.damaged += 1,
                Err(error) => failed = Some(error),
            }
            continue_if(failed.is_none())
        })?;
        failed.map_or(Ok(chunk), Err)
    }

    fn entries(&mut self, places: &[EntryKey]) -> Result<QueueChunk, S::Error> {
        let mut chunk = QueueChunk::default();
        let (mut bytes, mut last) = (0, None);
        for entry_key in places {
            if chunk.entries.len() == CHUNK_ENTRIES_MAX || bytes >= CHUNK_BYTES_MAX {
                chunk.after = last;
                break;
            }
            last = Some(*entry_key);
            let key = key_bytes(|out| entry_key.write_to(out));
            let Some(value) = self.source.value(Family::Queue, &key)? else {
                continue;
            };
            match self.entry(&key, &value)? {
                Some(stored) => {
                    bytes += stored.message.cost_bytes();
                    chunk.entries.push(stored);
                }
                None => chunk.damaged += 1,
            }
        }
        Ok(chunk)
    }

    /// An entry with its message; `None` if one of them is damaged, or the message gone.
    fn entry(&mut self, key: &[u8], value: &[u8]) -> Result<Option<StoredEntry>, S::Error> {
        let decoded = Stored::decode(Family::Queue, key, value);
        let entry = match &decoded {
            Ok(Stored::Entry(entry_key, entry)) => self.with_message(*entry_key, entry)?,
            _ => None,
        };
        if entry.is_none() {
            self.quarantine(Family::Queue, key);
        }
        Ok(entry)
    }

    fn with_message(
        &mut self,
        key: EntryKey,
        entry: &Entry<'_>,
    ) -> Result<Option<StoredEntry>, S::Error> {
        let message = match &entry.body {
            Some(body) => Some(self.message(body)),
            None => self.shared_body(key.number.body_for(key.session))?,
        };
        let queued = Queued {
            session: key.session,
            priority: key.priority,
            qos: entry.qos,
            retain: entry.retain,
            packet_id: entry.packet_id,
            group: entry.group,
            subscription_ids: entry.subscription_ids.to_vec(),
        };
        Ok(message.map(|message| StoredEntry {
            queued,
            number: key.number,
            is_shared: entry.body.is_none(),
            message,
        }))
    }

    fn shared_body(&mut self, number: Number) -> Result<Option<Arc<Message>>, S::Error> {
        let key = key_bytes(|out| BodyKey(number).write_to(out));
        let Some(value) = self.source.value(Family::Bodies, &key)? else {
            return Ok(None);
        };
        let message = pool::resolve(self.source, &key, &value, |body| self.message(body))?;
        if message.is_none() {
            self.quarantine(Family::Bodies, &key);
        }
        Ok(message)
    }

    /// A session's in-flight deliveries, in retransmission order (by `rank`).
    fn flights(&mut self, session: Number) -> Result<Vec<StoredFlight>, S::Error> {
        let source = self.source;
        let mut flights = Vec::new();
        let prefix = session.0.to_be_bytes();
        source.walk(
            Family::Flight,
            &prefix,
            Bound::Unbounded,
            &mut |key, value| {
                match Stored::decode(Family::Flight, key, value) {
                    Ok(Stored::Flight(key, flight)) => flights.push(StoredFlight { key, flight }),
                    _ => self.quarantine(Family::Flight, key),
                }
                ControlFlow::Continue(())
            },
        )?;
        flights.sort_by_key(|one| (one.flight.rank, one.flight.stage != FlightStage::Released));
        Ok(flights)
    }

    fn receipts(&mut self, origin: Number) -> Result<Vec<StoredReceipt>, S::Error> {
        let source = self.source;
        let mut receipts = Vec::new();
        let prefix = origin.0.to_be_bytes();
        source.walk(
            Family::Receipts,
            &prefix,
            Bound::Unbounded,
            &mut |key, value| {
                match Stored::decode(Family::Receipts, key, value) {
                    Ok(Stored::Receipt(key, receipt)) => {
                        receipts.push(StoredReceipt { key, receipt });
                    }
                    _ => self.quarantine(Family::Receipts, key),
                }
                ControlFlow::Continue(())
            },
        )?;
        Ok(receipts)
    }

    /// Counts the entries and bytes in a session's queue, with those in flight counted separately.
    fn measure(&mut self, session: Number) -> Result<Answer, S::Error> {
        let numbers = self.inflight(session)?;
        let is_in_flight = |key: &[u8]| {
            let entry_key = EntryKey::decode(key);
            entry_key.is_ok_and(|entry_key| numbers.contains(&entry_key.number))
        };
        let (mut entries, mut bytes, mut qos0) = (0, 0, 0);
        let (mut inflight, mut inflight_bytes) = (0, 0);
        let (mut groups, mut shared) = (BTreeMap::new(), SharedEntries::default());
        let prefix = session.0.to_be_bytes();
        let from = Bound::Unbounded;
        self.source
            .walk(Family::Queue, &prefix, from, &mut |key, value| {
                // A damaged entry counts with its raw size. It is quarantined when it is read for delivery.
                let (mut size, mut is_sent) = (value.len() as u64, is_in_flight(key));
                if let Ok(entry) = Entry::read(key, value) {
                    size = self.cost_bytes(&entry);
                    is_sent |= entry.packet_id.is_some();
                    qos0 += u64::from(entry.qos == Qos::AtMostOnce);
                    count_for_group(&mut groups, &entry, is_sent);
                    if entry.body.is_none() && !is_sent {
                        shared.add(key, size);
                    }
                }
                if is_sent {
                    inflight += 1;
                    inflight_bytes += size;
                } else {
                    entries += 1;
                    bytes += size;
                }
                ControlFlow::Continue(())
            })?;
        Ok(Answer::Measured {
            entries,
            bytes,
            whole_bytes: bytes - shared.bytes + self.whole_bytes(&shared)?,
            inflight,
            inflight_bytes,
            qos0,
            groups: groups.into_values().collect(),
        })
    }

    /// Estimates the full size of shared messages from the median of a few, because each takes a read.
    fn whole_bytes(&mut self, shared: &SharedEntries) -> Result<u64, S::Error> {
        let mut sizes = Vec::new();
        for number in &shared.samples {
            sizes.extend(self.shared_body(*number)?.map(|it| it.cost_bytes() as u64));
        }
        sizes.sort_unstable();
        let median = sizes.get(sizes.len().saturating_sub(1) / 2);
        Ok(shared.bytes.max(shared.count * median.unwrap_or(&0)))
    }

    /// The size of an entry's message, or its share of a shared body.
    fn cost_bytes(&self, entry: &Entry<'_>) -> u64 {
        let own = entry.body.as_ref();
        own.map_or(entry.share_bytes.into(), |body| {
            body.message(self.clock).cost_bytes() as u64
        })
    }
}

/// The entries of a queue whose messages are shared with other queues.
#[derive(Default)]
struct SharedEntries {
    count: u64,
    /// Their shares of the messages' sizes.
    bytes: u64,
    /// The 1st, 4th, 16th and so on, so at most 16.
    samples: Vec<Number>,
}

impl SharedEntries {
    fn add(&mut self, key: &[u8], share_bytes: u64) {
        self.count += 1;
        self.bytes += share_bytes;
        if self.count == 1 << (2 * self.samples.len()) {
            let body = EntryKey::decode(key).map(|it| it.number.body_for(it.session));
            self.samples.extend(body);
        }
    }
}

/// Counts an entry if it belongs to a shared subscription. Such an entry has its own body.
fn count_for_group(groups: &mut BTreeMap<u64, GroupEntries>, entry: &Entry<'_>, is_sent: bool) {
    let (Some(group), Some(body)) = (entry.group, &entry.body) else {
        return;
    };
    let found = groups.entry(group.get()).or_insert_with(|| GroupEntries {
        group: group.get(),
        topic: body.topic.to_owned(),
        movable: 0,
        begun: 0,
    });
    if is_sent && entry.qos == Qos::ExactlyOnce {
        found.begun += 1;
    } else {
        found.movable += 1;
    }
}

fn key_bytes(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut key = Vec::new();
    write(&mut key);
    key
}
