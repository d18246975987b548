//! Consistency check of all stored records.

mod walk;

use core::fmt::Display;

use thiserror::Error;

use self::walk::Walk;
use crate::limits::FINDINGS_MAX;
use crate::{DamageError, Family, MetaKey, Source};

/// What a check found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Check {
    /// Records of each family, damaged ones included, in the order of [`Family::ALL`].
    pub records: [u64; Family::ALL.len()],
    /// Live sessions.
    pub sessions: u64,
    /// The first [`FINDINGS_MAX`] problems.
    pub findings: Vec<Finding>,
    /// Total number of problems.
    pub wrong: u64,
    /// The first [`FINDINGS_MAX`] quarantined records, each under its former family and key. They are not among the problems.
    pub quarantined: Vec<Finding>,
}

/// A problem found by a check.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{wrong}")]
pub struct Finding {
    /// The family.
    pub family: Family,
    /// The record's key, or the first key if several records of a session are affected. Empty for a whole family.
    pub key: Vec<u8>,
    /// The kind of problem.
    pub wrong: Wrong,
}

/// A kind of corruption or inconsistency.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Wrong {
    /// The entry's shared body is missing, so it cannot be delivered.
    #[error("its shared message body is missing")]
    BodyMissing,
    /// The record cannot be decoded. Startup quarantines it.
    #[error("damaged: {0}")]
    Damaged(DamageError),
    /// An in-flight record refers to a missing queue entry.
    #[error("the entry that is in flight is missing")]
    EntryMissing,
    /// The record's session has neither a session record nor a tombstone.
    #[error("its session record is missing")]
    HeadMissing,
    /// A log has a gap, or ends before its applied index.
    #[error("the log entry is missing")]
    LogEntryMissing,
    /// The reference count is wrong, so the body would be deleted too early or never.
    #[error("the reference count of the message is {stored}, but {found} entries refer to it")]
    RefcountMismatch {
        /// The stored reference count.
        stored: i64,
        /// The number of entries that refer to the body.
        found: u64,
    },
    /// The body has no reference count, so it would never be deleted.
    #[error("its reference count is missing")]
    RefcountMissing,
    /// A metadata record is missing.
    #[error("the record {0:?} is missing")]
    MetaMissing(MetaKey),
    /// The record's number would be allocated again.
    #[error("its number is not below the next one")]
    NumberTooHigh,
    /// The record is intact, but needs one that is not.
    #[error("its session, stream or message body is damaged or missing")]
    Orphaned,
    /// The record of a buffer entry is intact, but its reader could not decode the content.
    #[error("the rule output in it can't be decoded")]
    OutputMalformed,
    /// The family can't be read to its end.
    #[error("can't be read: {0}")]
    Unreadable(String),
}

impl Check {
    /// Whether nothing is wrong.
    #[must_use]
    pub const fn is_sound(&self) -> bool {
        self.wrong == 0
    }

    /// Records of a family.
    #[must_use]
    pub fn records_of(&self, family: Family) -> u64 {
        let records = self.records.get(usize::from(family.tag()));
        records.copied().unwrap_or(0)
    }

    fn report(&mut self, family: Family, key: &[u8], wrong: Wrong) {
        self.wrong += 1;
        if self.findings.len() < FINDINGS_MAX {
            let key = key.to_vec();
            self.findings.push(Finding { family, key, wrong });
        }
    }
}

/// Decodes every record and verifies references to bodies, entries and sessions, and all numbers. Read-only.
///
/// Records of ended sessions and dedup records of unknown sessions are not reported, nor are
/// the references in an unfinished snapshot. Memory is bounded by [`crate::limits::CHECK_BODIES_MAX`].
#[must_use]
pub fn check<S: Source>(source: &S) -> Check
where
    S::Error: Display,
{
    let mut walk = Walk::new(source);
    walk.meta();
    walk.sessions();
    walk.queue();
    walk.bodies();
    walk.refcounts();
    walk.flights();
    walk.others();
    walk.quarantine();
    walk.logs();
    walk.check
}
