//! Startup scans of sessions, retained messages, delayed messages, outboxes and producers.

use core::ops::{Bound, ControlFlow};
use std::collections::BTreeMap;

use wire_message::ClientId;

use super::{Reader, continue_if, key_bytes};
use crate::limits::{CHUNK_BYTES_MAX, CHUNK_ENTRIES_MAX};
use crate::{
    DelayedChunk, DelayedKey, Family, LwwTimestamp, Number, ProducerKey, RetainedChunk,
    SessionKind, SessionsChunk, Source, Stored, StoredDelayed, StoredRetained, StoredSession,
    StoredSubscription, StoredWill, WallClock,
};

impl<S: Source> Reader<'_, S> {
    pub(super) fn retained(&mut self, after: Option<&str>) -> Result<RetainedChunk, S::Error> {
        let source = self.source;
        let from = after.map(str::as_bytes);
        let from = from.map_or(Bound::Unbounded, Bound::Excluded);
        let mut chunk = RetainedChunk::default();
        let mut bytes = 0;
        source.walk(Family::Retained, &[], from, &mut |key, value| {
            if chunk.messages.len() == CHUNK_ENTRIES_MAX || bytes >= CHUNK_BYTES_MAX {
                let last = chunk.messages.last();
                chunk.after = last.map(|last| last.message.topic().as_str().into());
                return ControlFlow::Break(());
            }
            let (body, stamp) = match Stored::decode(Family::Retained, key, value) {
                Ok(Stored::Retained(body)) => (body, LwwTimestamp::at(body.received_at)),
                Ok(Stored::Replica(body, stamp)) => (body, stamp),
                _ => {
                    chunk.damaged += 1;
                    self.quarantine(Family::Retained, key);
                    return ControlFlow::Continue(());
                }
            };
            let message = self.message(&body);
            bytes += message.cost_bytes();
            chunk.messages.push(StoredRetained { message, stamp });
            ControlFlow::Continue(())
        })?;
        Ok(chunk)
    }

    pub(super) fn delayed(&mut self, after: Option<DelayedKey>) -> Result<DelayedChunk, S::Error> {
        let after = after.map(|key| key_bytes(|out| key.write_to(out)));
        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut chunk = DelayedChunk::default();
        self.messages(Family::Delayed, &[], from, &mut chunk)?;
        Ok(chunk)
    }

    pub(super) fn outbox(
        &mut self,
        partition: u16,
        after: Option<DelayedKey>,
    ) -> Result<DelayedChunk, S::Error> {
        let prefix_of = |number: Number| (number.0 >> 48) as u16;
        let first = after.map_or(Number(0).in_partition(partition), |key| key.number);
        let after = after.map(|key| key_bytes(|out| key.write_outbox(out)));
        let mut from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut chunk = DelayedChunk::default();
        // A scan without a prefix would skip the tombstones of all later partitions.
        for prefix in prefix_of(first)..=prefix_of(Number(u64::MAX).in_partition(partition)) {
            self.messages(Family::Outbox, &prefix.to_be_bytes(), from, &mut chunk)?;
            if chunk.after.is_some() {
                break;
            }
            from = Bound::Unbounded;
        }
        Ok(chunk)
    }

    /// A page of a partition's producer IDs, each with its highest sequence number.
    pub(super) fn sequences(
        &mut self,
        partition: u16,
        after: Option<u64>,
    ) -> Result<Vec<(u64, u64)>, S::Error> {
        let (source, family) = (self.source, Family::Producers);
        let prefix = Number(0).in_partition(partition).0.to_be_bytes();
        let after = after.map(|producer| ProducerKey {
            partition,
            producer,
        });
        let after = after.map(|key| key_bytes(|out| key.write_to(out)));
        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut page = Vec::new();
        source.walk(family, &prefix, from, &mut |key, value| {
            match Stored::decode(family, key, value) {
                Ok(Stored::Sequence(key, sequence)) => page.push((key.producer, sequence)),
                _ => self.quarantine(family, key),
            }
            continue_if(page.len() < CHUNK_ENTRIES_MAX)
        })?;
        Ok(page)
    }

    /// Adds the messages under `prefix` to `chunk`, until it is full.
    fn messages(
        &mut self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        chunk: &mut DelayedChunk,
    ) -> Result<(), S::Error> {
        let source = self.source;
        let mut bytes: usize = chunk
            .messages
            .iter()
            .map(|it| it.message.cost_bytes())
            .sum();
        source.walk(family, prefix, from, &mut |key, value| {
            if chunk.messages.len() == CHUNK_ENTRIES_MAX || bytes >= CHUNK_BYTES_MAX {
                chunk.after = chunk.messages.last().map(|one| one.key);
                return ControlFlow::Break(());
            }
            if let Ok(Stored::Delayed(due, body)) = Stored::decode(family, key, value) {
                let message = self.message(&body);
                bytes += message.cost_bytes();
                chunk.messages.push(StoredDelayed { key: due, message });
            } else {
                chunk.damaged += 1;
                self.quarantine(family, key);
            }
            ControlFlow::Continue(())
        })
    }

    pub(super) fn sessions(
        &mut self,
        after: Option<Number>,
        until: Option<Number>,
    ) -> Result<SessionsChunk, S::Error> {
        let (source, clock) = (self.source, self.clock);
        let from = after.map_or(0, |after| after.0.saturating_add(1));
        let from = from.to_be_bytes();
        let mut chunk = SessionsChunk::default();
        let mut parts = BTreeMap::<Number, Parts>::new();
        source.walk(
            Family::Sessions,
            &[],
            Bound::Included(&from),
            &mut |key, value| {
                let Some(number) = key.first_chunk::<8>() else {
                    chunk.damaged += 1;
                    self.quarantine(Family::Sessions, key);
                    return ControlFlow::Continue(());
                };
                let number = Number(u64::from_be_bytes(*number));
                if until.is_some_and(|until| until <= number) {
                    return ControlFlow::Break(());
                }
                if parts.len() == CHUNK_ENTRIES_MAX && !parts.contains_key(&number) {
                    chunk.after = parts.last_key_value().map(|(number, _)| *number);
                    return ControlFlow::Break(());
                }
                if !parts
                    .entry(number)
                    .or_default()
                    .add_record(key, value, clock)
                {
                    chunk.damaged += 1;
                    self.quarantine(Family::Sessions, key);
                }
                ControlFlow::Continue(())
            },
        )?;
        for (number, parts) in parts {
            match parts.into_session() {
                Some(mut session) => {
                    if matches!(session.kind, SessionKind::Stream(_)) {
                        session.stream = Some(Box::new(self.stream_head(number)?));
                    }
                    chunk.sessions.push(session);
                }
                // The session has ended and awaits garbage collection.
                None if self.is_dropped(number)? => {}
                // Without the session record, the client ID is unknown.
                None => chunk.damaged += self.quarantine_session(number)?,
            }
        }
        Ok(chunk)
    }

    fn is_dropped(&self, session: Number) -> Result<bool, S::Error> {
        let key = session.0.to_be_bytes();
        Ok(self.source.value(Family::Dropped, &key)?.is_some())
    }

    /// Marks a session's records for quarantine and returns their count.
    fn quarantine_session(&mut self, session: Number) -> Result<u64, S::Error> {
        let (source, mut records) = (self.source, 0);
        let prefix = session.0.to_be_bytes();
        source.walk(
            Family::Sessions,
            &prefix,
            Bound::Unbounded,
            &mut |key, _| {
                records += 1;
                self.quarantine(Family::Sessions, key);
                ControlFlow::Continue(())
            },
        )?;
        Ok(records)
    }
}

/// The decoded records of one session.
#[derive(Debug, Default)]
struct Parts {
    head: Option<StoredSession>,
    will: Option<StoredWill>,
    subscriptions: Vec<StoredSubscription>,
}

impl StoredSession {
    /// Assembles a session from its records, skipping damaged ones; `None` without a session record.
    #[must_use]
    pub fn from_records<'a>(
        records: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
        clock: WallClock,
    ) -> Option<Self> {
        let mut parts = Parts::default();
        for (key, value) in records {
            parts.add_record(key, value, clock);
        }
        parts.into_session()
    }
}

impl Parts {
    fn into_session(self) -> Option<StoredSession> {
        let mut session = StoredSession {
            will: self.will,
            subscriptions: self.subscriptions,
            ..self.head?
        };
        session.merge_spellings();
        Some(session)
    }

    /// Decodes and adds one record; false if it is damaged.
    fn add_record(&mut self, key: &[u8], value: &[u8], clock: WallClock) -> bool {
        match Stored::decode(Family::Sessions, key, value) {
            Ok(Stored::Session(number, session)) => {
                self.head = session.kind().ok().map(|kind| StoredSession {
                    number,
                    client: ClientId::new(session.client),
                    kind,
                    will: None,
                    subscriptions: Vec::new(),
                    other_spellings: Vec::new(),
                    stream: None,
                });
            }
            Ok(Stored::Will(_, will)) => {
                self.will = Some(StoredWill {
                    message: will.body.message(clock).to_message(),
                    expiry_s: will.expiry_s,
                    delay_s: will.delay_s,
                });
            }
            Ok(Stored::Subscription(_, filter, subscription)) => {
                self.subscriptions.push(StoredSubscription {
                    filter: filter.into(),
                    subscription,
                });
            }
            _ => return false,
        }
        true
    }
}
