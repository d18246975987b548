//! Ends the sessions that an import replaces.
//!
//! A tombstone leaves a session's records to the garbage collector, and the check and the next start must look up each of them.
//! So a session without messages is deleted here, together with its neighbours.

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};

use store_model::{Family, Number, Operation, Sink as _, Source as _, WallClock, Writer};

use super::ImportError;
use crate::limits::{IMPORT_GROUP_BYTES, IMPORT_RANGE_KEYS_MIN};
use crate::view::View;
use crate::{Database, Group, ReadError};

/// The families with further records of a session, whose keys begin with its number.
const DEPENDENT_FAMILIES: [Family; 4] = [
    Family::Streams,
    Family::Flight,
    Family::Receipts,
    Family::Queue,
];

pub(super) struct ReplacedSessions {
    /// The lowest imported number. A range of keys below it has no imported record.
    first_imported: Number,
    /// The sessions with records in [`DEPENDENT_FAMILIES`], read at the first replacement.
    with_dependents: Option<BTreeSet<Number>>,
    /// The replaced sessions that [`Self::finish`] deletes.
    deleted: Vec<Number>,
}

impl ReplacedSessions {
    pub(super) const fn new(first_imported: Number) -> Self {
        Self {
            first_imported,
            with_dependents: None,
            deleted: Vec::new(),
        }
    }

    /// Whether the session may have queued messages or in-flight state.
    pub(super) fn has_dependents(
        &mut self,
        view: &View<'_>,
        session: Number,
    ) -> Result<bool, ReadError> {
        let sessions = match &mut self.with_dependents {
            Some(sessions) => sessions,
            unread @ None => unread.insert(with_dependents(view)?),
        };
        Ok(sessions.contains(&session))
    }

    /// Ends a session of the store that `view` shows.
    pub(super) fn add(
        &mut self,
        view: &View<'_>,
        session: Number,
        group: &mut Group<'_>,
    ) -> Result<(), ReadError> {
        if session < self.first_imported && !self.has_dependents(view, session)? {
            self.deleted.push(session);
        } else {
            // The write is blind, so a temporary writer without the real next number suffices.
            let mut writer = Writer::new(WallClock::default(), session, 0);
            writer.apply(&Operation::DropSession { session }, group);
        }
        Ok(())
    }

    /// Deletes the sessions that have no tombstone, without syncing.
    pub(super) fn finish(
        mut self,
        view: &View<'_>,
        database: &Database,
    ) -> Result<(), ImportError> {
        self.deleted.sort_unstable();
        let Some(first) = self.deleted.first().map(|it| it.0.to_be_bytes()) else {
            return Ok(());
        };
        let (mut group, mut run, mut written) = (database.group(), Run::default(), Ok(()));
        let from = Bound::Included(&first[..]);
        view.walk(Family::Sessions, &[], from, &mut |key, _| {
            if owner(key).is_some_and(|it| self.deleted.binary_search(&it).is_ok()) {
                run.push(key);
            } else {
                run.delete(&mut group);
            }
            if group.size_bytes() >= IMPORT_GROUP_BYTES {
                written = database.write_unsynced(&group);
                group.clear();
            }
            match written {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        })?;
        written?;
        run.delete(&mut group);
        Ok(database.write_unsynced(&group)?)
    }
}

/// Adjacent keys of [`Family::Sessions`]. Of a long run, it has the first ones and the last.
#[derive(Default)]
struct Run(Vec<Vec<u8>>);

impl Run {
    fn push(&mut self, key: &[u8]) {
        self.0.truncate(IMPORT_RANGE_KEYS_MIN - 1);
        self.0.push(key.to_vec());
    }

    /// Deletes the keys, and begins a new run.
    fn delete(&mut self, group: &mut Group<'_>) {
        if let Some(last) = self.0.get(IMPORT_RANGE_KEYS_MIN - 1) {
            group.delete_range(Family::Sessions, &self.0[0], &[last, &[0][..]].concat());
        } else {
            for key in &self.0 {
                group.delete(Family::Sessions, key);
            }
        }
        self.0.clear();
    }
}

fn with_dependents(view: &View<'_>) -> Result<BTreeSet<Number>, ReadError> {
    let mut sessions = BTreeSet::new();
    for family in DEPENDENT_FAMILIES {
        view.walk(family, &[], Bound::Unbounded, &mut |key, _| {
            sessions.extend(owner(key));
            ControlFlow::Continue(())
        })?;
    }
    Ok(sessions)
}

fn owner(key: &[u8]) -> Option<Number> {
    key.first_chunk().map(|it| Number(u64::from_be_bytes(*it)))
}
