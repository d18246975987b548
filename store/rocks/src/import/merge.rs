//! Merges an archive's records with the existing ones.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use store_archive::renumber;
use store_model::{
    Body, BodyKey, DelayedKey, Due, Family, Number, Receipt, ReceiptKey, Refcount, SessionKey,
    SessionPart, Sink, Source, Stored, StoredReceipt, is_fully_stored, stream_name,
};

use super::discards::ReplacedQueues;
use super::replaced::ReplacedSessions;
use super::{Existing, ImportError, Imported};
use crate::view::View;
use crate::{Database, Group, ReadError};

/// An encoded record: family, key and value.
type Raw<'a> = (Family, &'a [u8], &'a [u8]);

pub(super) struct Merge<'a> {
    /// A snapshot of the store before the import.
    view: View<'a>,
    existing: Existing,
    /// Existing sessions by client ID.
    clients: BTreeMap<Box<str>, Number>,
    /// The current due time, and a count of each existing delayed message due then.
    delayed: (Option<Due>, BTreeMap<Vec<u8>, usize>),
    /// Whether the archive has another seed, so that the home shards in its dedup records do not apply.
    has_other_seed: bool,
    /// Dedup records of the current message, until it is known whether they are complete.
    receipts: Vec<StoredReceipt>,
    replaced_queues: ReplacedQueues,
    replaced_sessions: ReplacedSessions,
    imported: Imported,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl<'a> Merge<'a> {
    pub(super) fn new(
        view: View<'a>,
        added: u64,
        existing: Existing,
        has_other_seed: bool,
    ) -> Result<Self, ImportError> {
        let clients = clients(&view)?;
        let imported = Imported {
            added,
            ..Imported::default()
        };
        Ok(Self {
            view,
            existing,
            clients,
            delayed: (None, BTreeMap::new()),
            has_other_seed,
            receipts: Vec::new(),
            replaced_queues: ReplacedQueues::default(),
            replaced_sessions: ReplacedSessions::new(Number(added)),
            imported,
            key: Vec::new(),
            value: Vec::new(),
        })
    }

    /// Adds a record to `group`.
    pub(super) fn record(
        &mut self,
        raw: Raw<'_>,
        stored: &Stored<'_>,
        group: &mut Group<'_>,
    ) -> Result<(), ImportError> {
        if let Stored::Receipt(key, receipt) = stored
            && self.has_other_seed
        {
            return self.receipt(*key, *receipt, group);
        }
        if let Stored::Delayed(record_key, body) = stored
            && self.has_delayed(*record_key, body)?
        {
            self.imported.known += 1;
            return Ok(());
        }
        // A record that cannot be resumed, such as that of an ended group member, replaces nothing.
        if let Stored::Session(archived, session) = stored
            && !session.is_arriving
        {
            self.replace_session(session.client, *archived, group)?;
        }
        if let Stored::Entry(key, _) = stored
            && !self.has_other_seed
        {
            self.replaced_queues
                .restore(&self.view, key.session, raw.1)?;
        }
        if let Stored::Replica(body, _) | Stored::Retained(body) = stored {
            self.replace_retained(body.topic.as_str())?;
        }
        self.put(raw, stored, group)
    }

    /// Ends the import.
    pub(super) fn finish(
        mut self,
        database: &Database,
        group: &mut Group<'_>,
    ) -> Result<Imported, ImportError> {
        self.flush_receipts(group);
        self.replaced_sessions.finish(&self.view, database)?;
        self.imported.discarded = self.replaced_queues.discarded;
        Ok(self.imported)
    }

    /// Writes a renumbered record and updates reference counts.
    fn put(
        &mut self,
        (family, key, value): Raw<'_>,
        stored: &Stored<'_>,
        group: &mut Group<'_>,
    ) -> Result<(), ImportError> {
        let added = self.imported.added;
        if added > 0 && !renumber(stored, added, &mut self.key, &mut self.value) {
            return Err(ImportError::Numbers);
        }
        let (key, value) = match added {
            0 => (key, value),
            _ => (self.key.as_slice(), self.value.as_slice()),
        };
        group.put(family, key, value);
        // Entries precede bodies and each adds one reference. A sweep deletes a body without any.
        if let Stored::Entry(record_key, entry) = stored
            && entry.body.is_none()
        {
            add_refcount(Number(record_key.number.0 + added), Refcount(1), group);
        }
        if let Stored::Body(number, _) = stored {
            add_refcount(Number(number.0 + added), Refcount(0), group);
        }
        self.imported.records[usize::from(family.tag())] += 1;
        Ok(())
    }

    /// Ends the existing session of `client`, if the conflict policy allows it.
    fn replace_session(
        &mut self,
        client: &str,
        archived: Number,
        group: &mut Group<'_>,
    ) -> Result<(), ImportError> {
        let Some(session) = self.clients.remove(client) else {
            return Ok(());
        };
        if self.existing == Existing::Keep {
            let client = client.into();
            return Err(ImportError::Client { client });
        }
        if self.replaced_sessions.has_dependents(&self.view, session)? {
            self.replaced_queues
                .replace(&self.view, session, archived)?;
        }
        if stream_name(client).is_some() {
            // The two are merged when all records have been read.
            return Ok(());
        }
        self.imported.replaced += 1;
        Ok(self.replaced_sessions.add(&self.view, session, group)?)
    }

    fn replace_retained(&mut self, topic: &str) -> Result<(), ImportError> {
        if self
            .view
            .value(Family::Retained, topic.as_bytes())?
            .is_none()
        {
            return Ok(());
        }
        if self.existing == Existing::Keep {
            let topic = topic.into();
            return Err(ImportError::Topic { topic });
        }
        self.imported.replaced += 1;
        Ok(())
    }

    /// Whether an equal delayed message exists under any number, to avoid publishing it twice. Each existing message
    /// matches once.
    fn has_delayed(&mut self, record_key: DelayedKey, body: &Body<'_>) -> Result<bool, ReadError> {
        let (due, counts) = &mut self.delayed;
        // An archive has them in the order in which they are due.
        if *due != Some(record_key.due) {
            (*due, *counts) = (Some(record_key.due), BTreeMap::new());
            let prefix = record_key.due.to_delayed().to_be_bytes();
            let (family, from) = (Family::Delayed, Bound::Unbounded);
            self.view.walk(family, &prefix, from, &mut |key, value| {
                if let Ok(Stored::Delayed(_, body)) = Stored::decode(family, key, value) {
                    *counts.entry(bytes_of(&body)).or_default() += 1;
                }
                ControlFlow::Continue(())
            })?;
        }
        match counts.get_mut(&bytes_of(body)) {
            Some(left) if *left > 0 => {
                *left -= 1;
                Ok(true)
            }
            Some(_) | None => Ok(false),
        }
    }

    /// Collects the dedup records of one message, which are adjacent.
    fn receipt(
        &mut self,
        key: ReceiptKey,
        receipt: Receipt,
        group: &mut Group<'_>,
    ) -> Result<(), ImportError> {
        let shifted = key.origin.0.checked_add(self.imported.added);
        let origin = shifted.map(Number).ok_or(ImportError::Numbers)?;
        let key = ReceiptKey { origin, ..key };
        let message = |key: &ReceiptKey| (key.origin, key.packet_id);
        let first = self.receipts.first().map(|one| message(&one.key));
        if first.is_some_and(|first| first != message(&key)) {
            self.flush_receipts(group);
        }
        self.receipts.push(StoredReceipt { key, receipt });
        Ok(())
    }

    /// Writes the collected dedup records if they are complete, so that a retransmission is recognized.
    fn flush_receipts(&mut self, group: &mut Group<'_>) {
        let receipts = std::mem::take(&mut self.receipts);
        if !is_fully_stored(&receipts) {
            self.imported.receipts_left_out += receipts.len() as u64;
            return;
        }
        for one in receipts {
            self.key.clear();
            one.key.write_to(&mut self.key);
            one.receipt.write(&self.key, &mut self.value);
            group.put(Family::Receipts, &self.key, &self.value);
            self.imported.records[usize::from(Family::Receipts.tag())] += 1;
        }
    }
}

/// A message's encoding without a key, for comparison.
fn bytes_of(body: &Body<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    body.write(&[], &mut bytes);
    bytes
}

/// Adds to a body's reference count.
fn add_refcount(number: Number, refcount: Refcount, group: &mut Group<'_>) {
    let mut key = Vec::new();
    BodyKey(number).write_to(&mut key);
    group.add(Family::Holders, &key, refcount);
}

/// Indexes the existing sessions by client ID, at some tens of bytes of memory each.
fn clients(view: &View<'_>) -> Result<BTreeMap<Box<str>, Number>, ReadError> {
    let mut clients = BTreeMap::new();
    let (family, from) = (Family::Sessions, Bound::Unbounded);
    view.walk(family, &[], from, &mut |key, value| {
        let part = SessionKey::decode(key).map(|key| key.part);
        if part == Ok(SessionPart::Head)
            && let Ok(Stored::Session(number, session)) = Stored::decode(family, key, value)
            && number.partition().is_none()
            && !session.is_arriving
        {
            // For duplicate client IDs, the higher number wins.
            clients.insert(session.client.into(), number);
        }
        ControlFlow::Continue(())
    })?;
    Ok(clients)
}
