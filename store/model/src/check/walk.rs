//! The checks of each column family.

use core::fmt::Display;
use core::ops::{Bound, ControlFlow};
use std::collections::BTreeMap;

use super::{Check, Finding, Wrong};
use crate::limits::{CHECK_BODIES_MAX, FINDINGS_MAX};
use crate::snapshot::is_incomplete;
use crate::{
    BodyKey, DelayedKey, Entry, EntryKey, Family, FlightStage, LogKey, MetaKey, Number, PoolRecord,
    QuarantineKey, SessionKey, SessionPart, Source, Stored,
};

/// The state of the session that owns a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    /// The session has ended and its records await garbage collection.
    Ended,
    Live,
    /// There is neither a session record nor a tombstone.
    Missing,
}

/// A body's stored and actual reference counts.
#[derive(Debug)]
struct References {
    stored: i64,
    found: u64,
    /// Damaged entries, which may have referred to the body.
    damaged: u64,
}

pub(super) struct Walk<'a, S> {
    source: &'a S,
    pub(super) check: Check,
    /// Exclusive upper bound of all numbers, if known.
    next: Option<Number>,
    /// The session looked up last.
    last: Option<(Number, Owner)>,
    /// The session that was reported last.
    missing: Option<(Family, Number)>,
}

impl<'a, S: Source> Walk<'a, S>
where
    S::Error: Display,
{
    pub(super) fn new(source: &'a S) -> Self {
        Self {
            source,
            check: Check::default(),
            next: None,
            last: None,
            missing: None,
        }
    }

    /// Checks the metadata records.
    pub(super) fn meta(&mut self) {
        let mut missing = vec![MetaKey::Format, MetaKey::Next, MetaKey::Seed];
        self.for_each_record(Family::Meta, |walk, key, stored| {
            if let Stored::Next(next) = stored {
                walk.next = Some(next);
            }
            missing.retain(|one| one.as_bytes() != key);
            Ok(())
        });
        for key in missing {
            let wrong = Wrong::MetaMissing(key);
            self.check.report(Family::Meta, key.as_bytes(), wrong);
        }
    }

    /// Checks session records, wills and subscriptions.
    pub(super) fn sessions(&mut self) {
        let family = Family::Sessions;
        self.for_each_record(family, |walk, key, stored| {
            if let Stored::Session(number, _) = stored {
                walk.check.sessions += 1;
                walk.check_number(family, key, number);
            }
            if let Stored::Subscription(session, ..) | Stored::Will(session, _) = stored {
                walk.check_owner(family, key, session)?;
            }
            Ok(())
        });
    }

    /// Checks that each queue entry has a session and a body.
    pub(super) fn queue(&mut self) {
        let family = Family::Queue;
        self.for_each_record(family, |walk, key, stored| {
            let Stored::Entry(decoded, entry) = stored else {
                return Ok(());
            };
            walk.check_number(family, key, decoded.number);
            walk.check_owner(family, key, decoded.session)?;
            let body = decoded.number.body_for(decoded.session).0.to_be_bytes();
            if entry.body.is_none() && walk.source.value(Family::Bodies, &body)?.is_none() {
                walk.check.report(family, key, Wrong::BodyMissing);
            }
            Ok(())
        });
    }

    /// Checks that each shared body has a reference count, and each link its pooled message.
    pub(super) fn bodies(&mut self) {
        let family = Family::Bodies;
        self.for_each_record(family, |walk, key, stored| {
            if let Stored::Pool(PoolRecord::Link(_, link)) = stored {
                if !link.is_referenced(key, walk.source)? {
                    walk.check.report(family, key, Wrong::RefcountMissing);
                }
                if link.target(walk.source)?.record.is_empty() {
                    walk.check.report(family, key, Wrong::BodyMissing);
                }
            }
            if let Stored::Body(number, _) | Stored::Pool(PoolRecord::Link(number, _)) = stored {
                walk.check_number(family, key, number);
                if walk.source.value(Family::Holders, key)?.is_none() {
                    walk.check.report(family, key, Wrong::RefcountMissing);
                }
            }
            Ok(())
        });
    }

    /// Verifies reference counts, for a bounded number of bodies at a time.
    pub(super) fn refcounts(&mut self) {
        let mut chunk = BTreeMap::new();
        self.for_each_record(Family::Holders, |walk, _, stored| {
            if let Stored::Refcount(number, refcount) = stored {
                let stored = refcount.0.max(0);
                let references = References {
                    stored,
                    found: 0,
                    damaged: 0,
                };
                chunk.insert(number, references);
            }
            if chunk.len() == CHECK_BODIES_MAX {
                walk.verify_refcounts(core::mem::take(&mut chunk));
            }
            Ok(())
        });
        self.verify_refcounts(chunk);
    }

    /// Checks that in-flight records refer to existing entries.
    pub(super) fn flights(&mut self) {
        let family = Family::Flight;
        self.for_each_record(family, |walk, key, stored| {
            let Stored::Flight(decoded, flight) = stored else {
                return Ok(());
            };
            walk.check_number(family, key, flight.rank);
            let owner = walk.check_owner(family, key, decoded.session)?;
            if let FlightStage::Sent { priority, number } = flight.stage
                && owner == Owner::Live
            {
                let mut entry = Vec::new();
                let session = decoded.session;
                let sent = EntryKey {
                    session,
                    priority,
                    number,
                };
                sent.write_to(&mut entry);
                if walk.source.value(Family::Queue, &entry)?.is_none() {
                    walk.check.report(family, key, Wrong::EntryMissing);
                }
            }
            Ok(())
        });
    }

    /// Checks that each log has no gap and reaches its applied index.
    pub(super) fn logs(&mut self) {
        let (family, mut start) = (Family::Log, None::<(u16, u64)>);
        self.for_each_record(family, |walk, _, stored| {
            let (partition, index) = if let Stored::LogTrimmed(partition, index @ 1..) = stored {
                start = Some((partition, index));
                // A trimmed log must have the record of its applied index.
                (partition, 0)
            } else if let Stored::LogApplied(partition, index) = stored {
                (partition, index)
            } else if let Stored::LogEntry(key, ..) = stored {
                (key.partition, key.index - 1)
            } else {
                return Ok(());
            };
            let required = LogKey { partition, index }.to_bytes();
            let trimmed = start.filter(|it| it.0 == partition).map_or(0, |it| it.1);
            if index != trimmed && walk.source.value(family, &required)?.is_none() {
                walk.check.report(family, &required, Wrong::LogEntryMissing);
            }
            Ok(())
        });
    }

    /// Checks the remaining families. Of these, only streams need another record.
    pub(super) fn others(&mut self) {
        for family in [
            Family::Receipts,
            Family::Retained,
            Family::Delayed,
            Family::Dropped,
            Family::Buffers,
            Family::Outbox,
            Family::Producers,
            Family::PartitionBuffers,
            Family::Streams,
        ] {
            self.for_each_record(family, |walk, key, stored| {
                if let Stored::Delayed(DelayedKey { number, .. }, _) | Stored::Dropped(number) =
                    stored
                {
                    walk.check_number(family, key, number);
                }
                if let Stored::Stream(stream, _) = stored {
                    walk.check_owner(family, key, stream)?;
                }
                Ok(())
            });
        }
    }

    /// Lists the quarantined records with their causes.
    pub(super) fn quarantine(&mut self) {
        self.for_each_record(Family::Quarantine, |walk, _, stored| {
            if let Stored::Quarantine(QuarantineKey { family, key }, value) = stored
                && walk.check.quarantined.len() < FINDINGS_MAX
            {
                let wrong = match Stored::decode(family, key, value) {
                    Ok(Stored::Buffered(..)) => Wrong::OutputMalformed,
                    Ok(_) => Wrong::Orphaned,
                    Err(damage) => Wrong::Damaged(damage.error),
                };
                let key = key.to_vec();
                walk.check.quarantined.push(Finding { family, key, wrong });
            }
            Ok(())
        });
    }

    /// Passes each intact record of a family to the callback and reports the damaged ones.
    fn for_each_record(
        &mut self,
        family: Family,
        mut visit: impl FnMut(&mut Self, &[u8], Stored<'_>) -> Result<(), S::Error>,
    ) {
        let (source, mut failed) = (self.source, None);
        let walked = source.walk(family, &[], Bound::Unbounded, &mut |key, value| {
            let records = self.check.records.get_mut(usize::from(family.tag()));
            *records.expect("every family has a counter") += 1;
            match Stored::decode(family, key, value) {
                Ok(stored) => match is_incomplete(family, key, source) {
                    Ok(false) => failed = visit(self, key, stored).err(),
                    skipped => failed = skipped.err(),
                },
                Err(damage) => {
                    self.check.report(family, key, Wrong::Damaged(damage.error));
                }
            }
            match failed {
                None => ControlFlow::Continue(()),
                Some(_) => ControlFlow::Break(()),
            }
        });
        self.report_unreadable(family, walked.err().or(failed));
    }

    fn report_unreadable(&mut self, family: Family, error: Option<S::Error>) {
        if let Some(error) = error {
            let wrong = Wrong::Unreadable(error.to_string());
            self.check.report(family, &[], wrong);
        }
    }

    /// Reports a number that is not below the next free one, because it would be allocated again.
    fn check_number(&mut self, family: Family, key: &[u8], number: Number) {
        if self.next.is_some_and(|next| number.plain() >= next) {
            self.check.report(family, key, Wrong::NumberTooHigh);
        }
    }

    /// Looks up a record's session, and reports a missing one once per family.
    fn check_owner(
        &mut self,
        family: Family,
        key: &[u8],
        session: Number,
    ) -> Result<Owner, S::Error> {
        let owner = match self.last {
            Some((last, owner)) if last == session => owner,
            _ => self.owner(session)?,
        };
        self.last = Some((session, owner));
        if owner == Owner::Missing && self.missing != Some((family, session)) {
            self.missing = Some((family, session));
            self.check.report(family, key, Wrong::HeadMissing);
        }
        Ok(owner)
    }

    fn owner(&self, session: Number) -> Result<Owner, S::Error> {
        let mut key = Vec::new();
        let part = SessionPart::Head;
        SessionKey { session, part }.write_to(&mut key);
        if self.source.value(Family::Sessions, &key)?.is_some() {
            return Ok(Owner::Live);
        }
        key.clear();
        BodyKey(session).write_to(&mut key);
        let dropped = self.source.value(Family::Dropped, &key)?;
        Ok(dropped.map_or(Owner::Missing, |_| Owner::Ended))
    }

    /// Counts the references to these bodies and reports mismatches.
    fn verify_refcounts(&mut self, mut references: BTreeMap<Number, References>) {
        if references.is_empty() {
            return;
        }
        let (family, from) = (Family::Queue, Bound::Unbounded);
        let walked = self.source.walk(family, &[], from, &mut |key, value| {
            if let Ok(decoded) = EntryKey::decode(key)
                && let Some(references) =
                    references.get_mut(&decoded.number.body_for(decoded.session))
            {
                match Entry::is_shared(key, value) {
                    Ok(true) => references.found += 1,
                    Ok(false) => {}
                    Err(_) => references.damaged += 1,
                }
            }
            ControlFlow::Continue(())
        });
        self.report_unreadable(family, walked.err());
        for (number, references) in references {
            let References {
                stored,
                found,
                damaged,
            } = references;
            let range = found..=found.saturating_add(damaged);
            if !range.contains(&stored.unsigned_abs()) {
                let key = number.0.to_be_bytes();
                let wrong = Wrong::RefcountMismatch { stored, found };
                self.check.report(Family::Holders, &key, wrong);
            }
        }
    }
}
