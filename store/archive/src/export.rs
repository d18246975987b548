//! Exports the records of a store as an archive.

use core::ops::{Bound, ControlFlow};
use std::collections::BTreeMap;

use store_model::{
    BodyKey, EntryKey, Family, FlightStage, MetaKey, Number, SessionKey, SessionPart, Source,
    Stored, StreamItem,
};
use thiserror::Error;
use wire_message::Seed;

use crate::header::{FAMILIES, RECORDS_ONLY, WITH_ATTACHMENTS, WITH_BUFFERS};
use crate::limits::KNOWN_BODIES_MAX;
use crate::{ARCHIVE, Attachment, Encoder, Header};

/// Why an export failed. The store is unmodified.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ExportError<S, W> {
    /// A required metadata record is damaged or missing.
    #[error("metadata record {key:?} is damaged or missing")]
    Meta {
        /// The record's key.
        key: MetaKey,
    },
    /// The store is a replica of partitions.
    #[error("the store has replicated partitions; export the whole data directory")]
    Partitions,
    /// The store can't be read.
    #[error("read the store")]
    Read(#[source] S),
    /// The archive can't be written.
    #[error("write the archive")]
    Write(#[source] W),
}

/// What an archive holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// Records of each family, in the order of [`Family::ALL`].
    pub records: [u64; Family::ALL.len()],
    /// The size of the archive.
    pub bytes: u64,
    /// Records skipped because they, or records that they depend on, are damaged.
    pub damaged: u64,
    /// Records left out because their sessions have ended.
    pub ended: u64,
}

/// Streams an archive of `source` to `write` in bounded memory, skipping damaged records.
///
/// # Errors
///
/// [`ExportError`].
pub fn export<S: Source, W>(
    source: &S,
    write: &mut dyn FnMut(&[u8]) -> Result<(), W>,
) -> Result<Exported, ExportError<S::Error, W>> {
    let mut buffer = Vec::new();
    let version = version(source, RECORDS_ONLY)?;
    let encoder = Encoder::of_version(version, header(source)?, &mut buffer);
    records(source, encoder, buffer, Exported::default(), write)
}

/// Like [`export`], with the attachments that `attachments` passes to its argument in front of the records.
///
/// # Errors
///
/// [`ExportError`]; an error of `attachments` is [`ExportError::Write`].
pub fn export_with<S: Source, W>(
    source: &S,
    attachments: impl FnOnce(&mut dyn FnMut(Attachment<'_>) -> Result<(), W>) -> Result<(), W>,
    write: &mut dyn FnMut(&[u8]) -> Result<(), W>,
) -> Result<Exported, ExportError<S::Error, W>> {
    let (mut buffer, mut exported) = (Vec::new(), Exported::default());
    let version = version(source, WITH_ATTACHMENTS)?;
    let mut encoder = Encoder::of_version(version, header(source)?, &mut buffer);
    let attached = attachments(&mut |attachment| {
        encoder.attachment(attachment, &mut buffer);
        flush(&mut buffer, &mut exported, write)
    });
    attached.map_err(ExportError::Write)?;
    records(source, encoder, buffer, exported, write)
}

/// The lowest version from `min_version` on that can hold the records of `source`.
fn version<S: Source, W>(source: &S, min_version: u32) -> Result<u32, ExportError<S::Error, W>> {
    let logged = source.last_key(Family::Log, &[]);
    if logged.map_err(ExportError::Read)?.is_some() {
        return Err(ExportError::Partitions);
    }
    if source
        .last_key(Family::Streams, &[])
        .map_err(ExportError::Read)?
        .is_some()
    {
        return Ok(ARCHIVE);
    }
    let buffered = source.last_key(Family::Buffers, &[]);
    Ok(buffered
        .map_err(ExportError::Read)?
        .map_or(min_version, |_| WITH_BUFFERS))
}

/// Writes the records and the end of an archive that has been begun.
fn records<S: Source, W>(
    source: &S,
    mut encoder: Encoder,
    mut buffer: Vec<u8>,
    mut exported: Exported,
    write: &mut dyn FnMut(&[u8]) -> Result<(), W>,
) -> Result<Exported, ExportError<S::Error, W>> {
    let mut selector = Selector::new(source);
    for family in FAMILIES {
        let (mut read_error, mut write_error) = (None, None);
        let walked = source.walk(family, &[], Bound::Unbounded, &mut |key, value| {
            let disposition = match Stored::decode(family, key, value) {
                Ok(Stored::Stream(_, StreamItem::Index(_))) => return ControlFlow::Continue(()),
                Ok(stored) => selector.classify(&stored),
                Err(_) => Ok(Disposition::Damaged),
            };
            match disposition {
                Ok(Disposition::Included) => {
                    encoder.record(family, key, value, &mut buffer);
                    if let Some(records) = exported.records.get_mut(usize::from(family.tag())) {
                        *records += 1;
                    }
                }
                Ok(Disposition::Damaged) => exported.damaged += 1,
                Ok(Disposition::Ended) => exported.ended += 1,
                Err(error) => read_error = Some(error),
            }
            write_error = flush(&mut buffer, &mut exported, write).err();
            match (&read_error, &write_error) {
                (None, None) => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            }
        });
        walked.map_err(ExportError::Read)?;
        read_error.map_or(Ok(()), |error| Err(ExportError::Read(error)))?;
        write_error.map_or(Ok(()), |error| Err(ExportError::Write(error)))?;
    }
    encoder.finish(&mut buffer);
    flush(&mut buffer, &mut exported, write).map_err(ExportError::Write)?;
    Ok(exported)
}

fn flush<W>(
    buffer: &mut Vec<u8>,
    exported: &mut Exported,
    write: &mut dyn FnMut(&[u8]) -> Result<(), W>,
) -> Result<(), W> {
    exported.bytes += buffer.len() as u64;
    let written = write(buffer);
    buffer.clear();
    written
}

fn header<S: Source, W>(source: &S) -> Result<Header, ExportError<S::Error, W>> {
    let number = |key: MetaKey| {
        let value = source.value(Family::Meta, key.as_bytes());
        let value = value.map_err(ExportError::Read)?;
        let value = value.ok_or(ExportError::Meta { key })?;
        match Stored::decode(Family::Meta, key.as_bytes(), &value) {
            Ok(Stored::Next(number)) => Ok(number.0),
            Ok(Stored::Seed(seed)) => Ok(seed),
            _ => Err(ExportError::Meta { key }),
        }
    };
    Ok(Header {
        next: Number(number(MetaKey::Next)?),
        seed: Seed(number(MetaKey::Seed)?),
    })
}

/// Whether a record is exported, or why it is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disposition {
    Damaged,
    Ended,
    Included,
}

/// Selects the records to export, and caches session and body lookups.
struct Selector<'a, S> {
    source: &'a S,
    /// The session looked up last.
    last: Option<(Number, Disposition)>,
    bodies: BTreeMap<Number, bool>,
}

impl<'a, S: Source> Selector<'a, S> {
    const fn new(source: &'a S) -> Self {
        Self {
            source,
            last: None,
            bodies: BTreeMap::new(),
        }
    }

    fn classify(&mut self, stored: &Stored<'_>) -> Result<Disposition, S::Error> {
        match stored {
            Stored::Session(session, _)
            | Stored::Stream(session, _)
            | Stored::Subscription(session, ..)
            | Stored::Will(session, _) => self.session(*session),
            Stored::Entry(record_key, entry) => {
                let session = self.session(record_key.session)?;
                let is_intact = entry.body.is_some() || self.has_body(record_key.number)?;
                Ok(if is_intact {
                    session
                } else {
                    Disposition::Damaged
                })
            }
            Stored::Flight(record_key, flight) => {
                let session = self.session(record_key.session)?;
                let is_intact = match flight.stage {
                    FlightStage::Released => true,
                    FlightStage::Sent { priority, number } => self.has_entry(EntryKey {
                        session: record_key.session,
                        priority,
                        number,
                    })?,
                };
                let is_dangling = session == Disposition::Included && !is_intact;
                Ok(if is_dangling {
                    Disposition::Damaged
                } else {
                    session
                })
            }
            // Only partitions link to pooled messages, and their copy includes those.
            Stored::Pool(_) => Ok(Disposition::Ended),
            // Peers never retransmit to the store that imports the archive.
            Stored::Receipt(record_key, _) if record_key.origin.is_of_link() => {
                Ok(Disposition::Ended)
            }
            // The origin may be an internal publish, which needs no session record.
            Stored::Receipt(record_key, _) => Ok(match self.session(record_key.origin)? {
                Disposition::Ended => Disposition::Ended,
                Disposition::Damaged | Disposition::Included => Disposition::Included,
            }),
            Stored::Body(..)
            | Stored::Buffered(..)
            | Stored::Delayed(..)
            | Stored::Dropped(_)
            | Stored::Format(_)
            | Stored::Refcount(..)
            | Stored::Next(_)
            | Stored::Quarantine(..)
            | Stored::Replica(..)
            | Stored::Retained(_)
            | Stored::LogApplied(..)
            | Stored::LogEntry(..)
            | Stored::LogTrimmed(..)
            | Stored::Sequence(..)
            | Stored::Seed(_) => Ok(Disposition::Included),
        }
    }

    /// Classifies a session's records, which are unusable without the session record.
    fn session(&mut self, session: Number) -> Result<Disposition, S::Error> {
        if let Some((last, disposition)) = self.last
            && last == session
        {
            return Ok(disposition);
        }
        let mut key = Vec::new();
        let part = SessionPart::Head;
        SessionKey { session, part }.write_to(&mut key);
        let disposition = match self.source.value(Family::Sessions, &key)? {
            Some(value) if Stored::decode(Family::Sessions, &key, &value).is_ok() => {
                Disposition::Included
            }
            Some(_) => Disposition::Damaged,
            None => {
                key.clear();
                BodyKey(session).write_to(&mut key);
                let dropped = self.source.value(Family::Dropped, &key)?;
                dropped.map_or(Disposition::Damaged, |_| Disposition::Ended)
            }
        };
        self.last = Some((session, disposition));
        Ok(disposition)
    }

    fn has_entry(&mut self, record_key: EntryKey) -> Result<bool, S::Error> {
        let mut key = Vec::new();
        record_key.write_to(&mut key);
        let Some(value) = self.source.value(Family::Queue, &key)? else {
            return Ok(false);
        };
        match Stored::decode(Family::Queue, &key, &value) {
            Ok(Stored::Entry(_, entry)) => {
                Ok(entry.body.is_some() || self.has_body(record_key.number)?)
            }
            _ => Ok(false),
        }
    }

    /// Whether a shared message can be read.
    fn has_body(&mut self, number: Number) -> Result<bool, S::Error> {
        if let Some(known) = self.bodies.get(&number) {
            return Ok(*known);
        }
        let mut key = Vec::new();
        BodyKey(number).write_to(&mut key);
        let value = self.source.value(Family::Bodies, &key)?;
        let is_intact =
            value.is_some_and(|value| Stored::decode(Family::Bodies, &key, &value).is_ok());
        if self.bodies.len() == KNOWN_BODIES_MAX {
            self.bodies.clear();
        }
        self.bodies.insert(number, is_intact);
        Ok(is_intact)
    }
}
