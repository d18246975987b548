//! Garbage collection of ended sessions and unreferenced bodies, and quarantine of damaged records.

mod quarantine;

use core::ops::{Bound, ControlFlow};

use self::quarantine::{
    RecordKey, inline_body, is_quarantined, quarantine, set_aside, still_damaged,
};
use crate::limits::{DAMAGED_MAX, QUARANTINE_CHUNK, SWEEP_CHUNK};
use crate::log::writes::Writes;
use crate::pool::PoolSweep;
use crate::{EntryPlace, Family, Number, Operation, Purged, Sink, Source, Stored, Writer};

/// A key and its value.
type Record = (Vec<u8>, Vec<u8>);

/// The incremental garbage collector. It runs on the writer thread, so no other write comes between the reads and
/// writes of a step.
#[derive(Clone, Debug)]
pub struct Gc {
    /// Cursor of the sweep in progress.
    sweep: Option<Vec<u8>>,
    /// The second phase of a sweep, which sees the links that the first one has deleted.
    pool_sweep: Option<PoolSweep>,
    /// Whether there may be an ended session with records left.
    dropped: bool,
    /// Key of the session purged last. Resuming there avoids scanning deleted keys.
    purged: Option<Vec<u8>>,
    purge: Purge,
    damaged: Vec<RecordKey>,
}

/// Families that have records of sessions.
const SESSION_FAMILIES: [Family; 5] = [
    Family::Streams,
    Family::Sessions,
    Family::Flight,
    Family::Receipts,
    Family::Queue,
];

/// Cursors of a session purge, so that each step skips the keys that earlier steps deleted.
#[derive(Clone, Debug, Default)]
struct Purge {
    session: Option<Number>,
    /// The last key of each family; empty: none.
    last: [Vec<u8>; SESSION_FAMILIES.len()],
}

impl Default for Gc {
    fn default() -> Self {
        Self::new()
    }
}

impl Gc {
    /// The state at startup, when sessions that ended in the previous run may need purging.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            sweep: None,
            pool_sweep: None,
            dropped: true,
            purged: None,
            purge: Purge {
                session: None,
                last: [const { Vec::new() }; SESSION_FAMILIES.len()],
            },
            damaged: Vec::new(),
        }
    }

    /// Notes any garbage that an operation creates. Call it for every operation written.
    pub fn note(&mut self, operation: &Operation) {
        if matches!(
            operation,
            Operation::DropSession { .. } | Operation::FinishSnapshot { .. }
        ) {
            self.dropped = true;
        } else if let Operation::ApplyLog { data, .. } = operation {
            self.dropped |= Writes::of(data).any(|(family, ..)| family == Family::Dropped);
        } else if matches!(
            operation,
            Operation::BeginSnapshot { .. } | Operation::ClearPartition { .. }
        ) {
            // A snapshot may restore records that the purge cursors have already passed.
            self.purge.session = None;
        }
    }

    /// Queues damaged records for quarantine. Those over the limit stay in place until they are read again.
    pub fn found_damaged(&mut self, records: impl IntoIterator<Item = (Family, Vec<u8>)>) {
        let room = DAMAGED_MAX.saturating_sub(self.damaged.len());
        self.damaged.extend(records.into_iter().take(room));
        // A shared body may have been reported once per entry.
        self.damaged.sort_unstable();
        self.damaged.dedup();
    }

    /// The records that the next step quarantines.
    #[must_use]
    pub fn damaged(&self) -> &[(Family, Vec<u8>)] {
        &self.damaged
    }

    /// Whether a step is due. An idle store sweeps even after few reference count decrements.
    #[must_use]
    pub const fn is_due(&self, writer: &Writer, is_idle: bool) -> bool {
        !self.damaged.is_empty()
            || self.is_sweeping()
            || self.dropped
            || writer.is_sweep_due()
            || is_idle && writer.unswept() > 0
    }

    /// Whether a sweep for unreferenced bodies is in progress.
    #[must_use]
    pub const fn is_sweeping(&self) -> bool {
        self.sweep.is_some() || self.pool_sweep.is_some()
    }

    /// Performs one step.
    ///
    /// # Errors
    ///
    /// If the source cannot be read, in which case nothing is written.
    pub fn write<S: Source>(
        &mut self,
        source: &S,
        writer: &mut Writer,
        sink: &mut impl Sink,
    ) -> Result<(), S::Error> {
        if !self.damaged.is_empty() {
            self.dropped |= set_aside(&self.damaged, source, writer, sink)?;
            self.damaged.clear();
            return Ok(());
        }
        if let Some(sweep) = self.pool_sweep {
            self.pool_sweep = sweep.step(source, &mut writer.pool, sink)?;
            return Ok(());
        }
        if self.sweep.is_some() || writer.is_sweep_due() {
            return self.sweep(source, writer, sink);
        }
        if self.dropped {
            if let Some((key, value)) = self.next_dropped(source)? {
                if let Ok(Stored::Dropped(session)) = Stored::decode(Family::Dropped, &key, &value)
                {
                    return self.purge(session, source, writer, sink);
                }
                writer.quarantine(Family::Dropped, &key, &value, sink);
                return Ok(());
            }
            self.dropped = false;
            return Ok(());
        }
        if writer.unswept() > 0 {
            self.sweep(source, writer, sink)?;
        }
        Ok(())
    }

    /// The next session tombstone. The search wraps around, because sessions before the cursor may have ended since.
    fn next_dropped<S: Source>(&mut self, source: &S) -> Result<Option<Record>, S::Error> {
        let mut next = None;
        if let Some(purged) = self.purged.take() {
            next = first(source, Family::Dropped, Bound::Included(&purged))?;
        }
        if next.is_none() {
            next = first(source, Family::Dropped, Bound::Unbounded)?;
        }
        self.purged = next.as_ref().map(|(key, _)| key.clone());
        Ok(next)
    }

    /// Removes the next records of an ended session. If its session record is in quarantine, they follow it.
    fn purge<S: Source>(
        &mut self,
        session: Number,
        source: &S,
        writer: &mut Writer,
        sink: &mut impl Sink,
    ) -> Result<(), S::Error> {
        let mut last = match self.purge.session {
            Some(purged) if purged == session => self.purge.last.clone(),
            Some(_) | None => Default::default(),
        };
        let prefix = session.0.to_be_bytes();
        let (is_kept, mut kept) = (is_quarantined(session, source)?, Vec::new());
        let limit = if is_kept {
            QUARANTINE_CHUNK
        } else {
            SWEEP_CHUNK
        };
        let (mut keys, mut damaged, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for (family, last) in SESSION_FAMILIES.into_iter().zip(&mut last) {
            let (known, mut count) = (last.clone(), 0);
            let from = match &*known {
                [] => Bound::Unbounded,
                known => Bound::Excluded(known),
            };
            source.walk(family, &prefix, from, &mut |key, value| {
                match Stored::decode(family, key, value) {
                    Ok(Stored::Entry(key, entry)) => keys.push(EntryPlace {
                        session,
                        priority: key.priority,
                        number: key.number,
                        is_shared: entry.body.is_none(),
                    }),
                    Err(_) if family == Family::Queue => damaged.push((family, key.to_vec())),
                    _ => others.push((family, key.to_vec())),
                }
                kept.extend(is_kept.then(|| (family, key.to_vec(), value.to_vec())));
                last.clear();
                last.extend_from_slice(key);
                count += 1;
                stop_at(count, limit)
            })?;
        }
        let found = still_damaged(&damaged, source)?;
        for (family, key, value) in &mut kept {
            inline_body(*family, key, value, source)?;
        }
        for (family, key, value) in &kept {
            writer.quarantine(*family, key, value, sink);
        }
        let purged = if others.len() + keys.len() + damaged.len() < limit {
            Purged::All
        } else {
            Purged::Some
        };
        quarantine(found, writer, sink);
        let others = others.iter().map(|(family, key)| (*family, key.as_slice()));
        writer.purge(session, keys, others, purged, sink);
        let session = Some(session);
        self.purge = Purge { session, last };
        Ok(())
    }

    /// Scans the next chunk of reference counts ([`Family::Holders`]) and deletes unreferenced bodies.
    fn sweep<S: Source>(
        &mut self,
        source: &S,
        writer: &mut Writer,
        sink: &mut impl Sink,
    ) -> Result<(), S::Error> {
        let from = self.sweep.as_deref();
        let from = from.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut scanned, mut last, mut found) = (0, None, Vec::new());
        source.walk(Family::Holders, &[], from, &mut |key, value| {
            scanned += 1;
            if let Ok(Stored::Refcount(number, refcount)) =
                Stored::decode(Family::Holders, key, value)
            {
                found.push((number, refcount));
            }
            if scanned < SWEEP_CHUNK {
                return ControlFlow::Continue(());
            }
            last = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
        if last.is_none() {
            self.pool_sweep = PoolSweep::begin(source, &mut writer.pool)?;
        }
        if self.sweep.is_none() {
            writer.begin_sweep();
        }
        self.sweep = last;
        writer.sweep(found, sink);
        Ok(())
    }
}

/// The first record of a family from a key on.
fn first<S: Source>(
    source: &S,
    family: Family,
    from: Bound<&[u8]>,
) -> Result<Option<Record>, S::Error> {
    let mut first = None;
    source.walk(family, &[], from, &mut |key, value| {
        first = Some((key.to_vec(), value.to_vec()));
        ControlFlow::Break(())
    })?;
    Ok(first)
}

const fn stop_at(count: usize, limit: usize) -> ControlFlow<()> {
    if count < limit {
        ControlFlow::Continue(())
    } else {
        ControlFlow::Break(())
    }
}
