//! Reads a source as a sequence of import items.
//!
//! The items of a partition are identified by their map and their numbers, which all replicas share. Unpartitioned data
//! has only one copy, so its items are simply counted.

use std::collections::BTreeMap;

use wire_message::Seed;

use crate::{
    Answer, ExpirySource, Family, FlightStage, ImportItem, ImportRecord, ImportedSession,
    LegacyOwnership, Number, Read, Reader, SessionKind, Source, Stored, StoredEntry, StoredSession,
    StreamHead, StreamItem, WallClock, is_fully_stored, walk_numbers,
};

/// The bit that sets the producer IDs of imports apart from those of partitions.
const IMPORTED: u64 = 1 << 63;

/// A part of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportPhase {
    /// Sessions and streams, each followed by its messages.
    Sessions,
    /// Messages that are yet to be routed, and action buffers.
    Messages,
}

/// Takes an item, with its partition in the source if it has one.
pub type VisitItem<'a, E> = dyn FnMut(Option<u16>, ImportItem) -> Result<(), E> + 'a;

/// Reads the records that were set aside for import.
#[derive(Debug)]
pub struct ImportReader<'a, S> {
    /// The records.
    pub source: &'a S,
    /// What producer IDs are derived from. All copies of one map have the same name.
    pub name: &'a [u8],
    /// By partition: the epoch and index of its last readable log entry.
    pub logs: &'a BTreeMap<u16, (u64, u64)>,
    /// Whether any record may be missing.
    pub is_incomplete: bool,
}

struct Walk<'a, 'v, S: Source> {
    reader: &'a ImportReader<'a, S>,
    visit: &'a mut VisitItem<'v, S::Error>,
    seed: Seed,
    items: u64,
    damaged: u64,
}

impl<S: Source> ImportReader<'_, S> {
    /// Visits the items of a phase, whose times are on the default [`WallClock`]. Returns the number of damaged records.
    ///
    /// # Errors
    ///
    /// If the source can't be read, or `visit` fails.
    pub fn items(
        &self,
        phase: ImportPhase,
        visit: &mut VisitItem<'_, S::Error>,
    ) -> Result<u64, S::Error> {
        if !self.is_incomplete {
            return self.walk_items(phase, visit);
        }
        // A leader drops whatever is not above its producer's highest number. So a sequence with a gap must not share its
        // producer with a complete copy: each gets one that is derived from all its numbers.
        let mut producers = BTreeMap::<u64, u64>::new();
        let is_message = |item: &ImportItem| !matches!(item.record, ImportRecord::Session(_));
        self.walk_items(phase, &mut |_, item| {
            if is_message(&item) {
                let hash = producers.entry(item.producer).or_insert(item.producer);
                *hash = Seed(*hash).hash(&item.sequence.to_be_bytes()) | IMPORTED;
            }
            Ok(())
        })?;
        self.walk_items(phase, &mut |partition, mut item| {
            if let Some(producer) = producers.get(&item.producer).filter(|_| is_message(&item)) {
                item.producer = *producer;
            }
            visit(partition, item)
        })
    }

    fn walk_items(
        &self,
        phase: ImportPhase,
        visit: &mut VisitItem<'_, S::Error>,
    ) -> Result<u64, S::Error> {
        let seed = Seed(Seed(phase as u64).hash(self.name));
        let mut walk = Walk {
            reader: self,
            visit,
            seed,
            items: 0,
            damaged: 0,
        };
        let mut after = None;
        while let Answer::Sessions(page) = walk.read(&Read::Sessions { after, until: None })? {
            for session in page.sessions {
                let is_internal = session.kind.as_client().is_none();
                match (phase, session.stream.as_deref().copied()) {
                    (ImportPhase::Sessions, Some(head)) => walk.stream(session, head)?,
                    (ImportPhase::Sessions, None) if !is_internal => walk.session(session)?,
                    (ImportPhase::Messages, None) if is_internal => {
                        walk.internal_queue(&session)?;
                    }
                    _ => {}
                }
            }
            walk.damaged += if phase == ImportPhase::Sessions {
                page.damaged
            } else {
                0
            };
            after = page.after;
            if after.is_none() {
                break;
            }
        }
        if phase == ImportPhase::Messages {
            walk.messages()?;
        }
        Ok(walk.damaged)
    }
}

impl<S: Source> Walk<'_, '_, S> {
    fn read(&self, read: &Read) -> Result<Answer, S::Error> {
        Reader::new(self.reader.source, WallClock::default()).answer(read)
    }

    /// Emits a record with its deduplication key. In a partition, `owner` and `name` determine the producer ID,
    /// and `sequence` orders that producer's records.
    fn emit(
        &mut self,
        (owner, name): (Number, &[u8]),
        sequence: u64,
        record: ImportRecord,
    ) -> Result<(), S::Error> {
        self.items += 1;
        let (hash, sequence) = match owner.partition() {
            Some(_) => (
                self.seed.hash(&[&owner.0.to_be_bytes()[..], name].concat()),
                sequence,
            ),
            None => (self.seed.0, self.items),
        };
        let producer = hash | IMPORTED;
        (self.visit)(
            owner.partition(),
            ImportItem {
                producer,
                sequence,
                record,
            },
        )
    }

    fn session(&mut self, mut stored: StoredSession) -> Result<(), S::Error> {
        if let SessionKind::Client(session) = &mut stored.kind {
            // Only the owner and who has set the expiry interval carry over, not the epoch of an old cluster or the mark of a copy.
            let source = Some(session.expiry_source()).filter(|it| *it != ExpirySource::Import);
            let source = source.unwrap_or(ExpirySource::Client);
            session.legacy = LegacyOwnership::new(source, session.is_of_account());
        }
        let (session, client) = (stored.number, stored.client.clone());
        let (mut released, mut received, mut sent) = (Vec::new(), Vec::new(), BTreeMap::new());
        if let Answer::Flights(flights) = self.read(&Read::Flights { session })? {
            for one in flights {
                match one.flight.stage {
                    FlightStage::Released => released.push(one.key.packet_id),
                    FlightStage::Sent { number, .. } => _ = sent.insert(number, one.key.packet_id),
                }
            }
        }
        if let Answer::Receipts(receipts) = self.read(&Read::Receipts { origin: session })? {
            let exchanges =
                receipts.chunk_by(|one, other| one.key.packet_id == other.key.packet_id);
            received.extend(
                exchanges
                    .filter(|it| is_fully_stored(it))
                    .filter_map(|it| it.first()?.key.packet_id),
            );
        }
        let is_incomplete = self.reader.is_incomplete;
        let supplement = is_incomplete.then(|| stored.clone());
        let imported = ImportedSession {
            session: stored,
            released,
            received,
        };
        // A copy with a longer log may have further subscriptions, and an incomplete one must hide no other.
        let last = session.partition().and_then(|it| self.reader.logs.get(&it));
        let index = last.map_or(0, |it| it.1);
        self.emit(
            (session, &[]),
            if is_incomplete { 1 } else { index + 1 },
            ImportRecord::Session(Box::new(imported)),
        )?;
        self.queue(session, |mut entry| {
            entry.queued.packet_id = sent.remove(&entry.number).or(entry.queued.packet_id);
            Some(ImportRecord::Entry(client.clone(), entry))
        })?;
        supplement.map_or(Ok(()), |stored| self.supplement(stored, index))
    }

    /// Adds the subscriptions of an incomplete copy to those of any other, under a producer ID that is derived from them.
    /// The session is emitted twice, because a leader only joins the subscriptions of a producer's later records.
    fn supplement(&mut self, mut stored: StoredSession, index: u64) -> Result<(), S::Error> {
        let mut name = index.to_be_bytes().to_vec();
        for one in &stored.subscriptions {
            name.extend_from_slice(one.filter.as_bytes());
            name.push(0);
        }
        stored.will = None;
        (1..=2).try_for_each(|sequence| {
            let imported = ImportedSession {
                session: stored.clone(),
                released: Vec::new(),
                received: Vec::new(),
            };
            let record = ImportRecord::Session(Box::new(imported));
            self.emit((stored.number, &name), sequence, record)
        })
    }

    /// Emits the queue of an internal or partly written session: all messages of a spool, and otherwise only
    /// those for shared subscriptions, because the rest have a copy elsewhere.
    fn internal_queue(&mut self, stored: &StoredSession) -> Result<(), S::Error> {
        self.queue(stored.number, |entry| {
            if stored.kind == SessionKind::Spool {
                return Some(ImportRecord::Spooled(entry.message));
            }
            Some(ImportRecord::Group(
                entry.queued.group?.get(),
                entry.message,
            ))
        })
    }

    fn queue(
        &mut self,
        session: Number,
        mut convert: impl FnMut(StoredEntry) -> Option<ImportRecord>,
    ) -> Result<(), S::Error> {
        let mut after = None;
        while let Answer::Queue(page) = self.read(&Read::Queue { session, after })? {
            for entry in page.entries {
                let (priority, number) = (entry.queued.priority, entry.number);
                if let Some(record) = convert(entry) {
                    self.emit((session, &[priority]), number.0 + 1, record)?;
                }
            }
            self.damaged += page.damaged;
            after = page.after;
            if after.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn stream(&mut self, mut stored: StoredSession, head: StreamHead) -> Result<(), S::Error> {
        let (source, number, client) = (self.reader.source, stored.number, stored.client.clone());
        let next = if head.messages == 0 {
            head.next
        } else {
            head.first
        };
        stored.stream = Some(Box::new(StreamHead {
            next,
            compacted: next,
            messages: 0,
            bytes: 0,
            newest: head.oldest,
            ..head
        }));
        let imported = ImportedSession {
            session: stored,
            released: Vec::new(),
            received: Vec::new(),
        };
        self.emit((number, &[]), 1, ImportRecord::Session(Box::new(imported)))?;
        walk_numbers(
            source,
            Family::Streams,
            (number.0, number.0 + 1),
            &mut |key, value| {
                let decoded = Stored::decode(Family::Streams, key, value);
                self.damaged += u64::from(decoded.is_err());
                let Ok(Stored::Stream(_, StreamItem::Entry(entry))) = decoded else {
                    return Ok(());
                };
                let record = entry.record(WallClock::default());
                self.emit(
                    (number, &[]),
                    record.offset + 2,
                    ImportRecord::Stream(client.clone(), head.id, record),
                )
            },
        )
    }

    fn messages(&mut self) -> Result<(), S::Error> {
        let source = self.reader.source;
        for family in [Family::Outbox, Family::Delayed, Family::PartitionBuffers] {
            walk_numbers(source, family, (0, u64::MAX), &mut |key, value| {
                let (number, name, record) = match Stored::decode(family, key, value) {
                    Ok(Stored::Delayed(key, body)) => {
                        let message = body.message(WallClock::default()).to_message();
                        (
                            key.number,
                            "",
                            ImportRecord::Outbox(key.due, message.into()),
                        )
                    }
                    Ok(Stored::Buffered(key, entry)) => (
                        key.position,
                        key.action,
                        ImportRecord::buffered(key.action, &entry),
                    ),
                    _ => {
                        self.damaged += 1;
                        return Ok(());
                    }
                };
                self.emit(
                    (Number(0).body_for(number), name.as_bytes()),
                    number.0,
                    record,
                )
            })?;
        }
        Ok(())
    }
}
