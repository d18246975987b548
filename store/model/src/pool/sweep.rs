//! Deletes the pooled messages that no partition and no log links to.
//!
//! It verifies back references instead of counting them, so truncating a log or clearing a partition needs no bookkeeping.

use core::ops::{Bound, ControlFlow};

use super::{BodyDigest, PoolWriter, REFERENCE_PREFIX};
use crate::limits::SWEEP_CHUNK;
use crate::record::read_number;
use crate::{Family, LogKey, Number, Sink, Source, prefix_end};

/// A pass over the pool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PoolSweep {
    next: BodyDigest,
}

/// What the back references of one message have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Linked,
    Unlinked,
    /// The step has ended before the last one.
    Unknown,
}

impl PoolSweep {
    /// Returns `None` if the pool is empty.
    pub(crate) fn begin<S: Source>(
        source: &S,
        pool: &mut PoolWriter,
    ) -> Result<Option<Self>, S::Error> {
        let first = first_digest(source, &[REFERENCE_PREFIX])?;
        pool.is_used = first.is_some();
        Ok(first.map(|next| Self { next }))
    }

    /// Examines the next back references, and returns the rest of the pass. After an error, nothing is written.
    pub(crate) fn step<S: Source>(
        self,
        source: &S,
        pool: &mut PoolWriter,
        sink: &mut impl Sink,
    ) -> Result<Option<Self>, S::Error> {
        let (mut next, mut examined) = (Some(self.next), 0);
        let (mut stale, mut unlinked) = (Vec::new(), Vec::new());
        while let Some(digest) = next.filter(|_| examined + stale.len() < SWEEP_CHUNK) {
            let prefix = digest.key(REFERENCE_PREFIX);
            match examine(source, &prefix, &mut stale)? {
                Verdict::Linked => {}
                Verdict::Unlinked => unlinked.push(digest),
                Verdict::Unknown => break,
            }
            examined += 1;
            next = prefix_end(&prefix).map_or(Ok(None), |end| first_digest(source, &end))?;
        }
        for key in stale {
            sink.delete(Family::Bodies, &key);
        }
        for digest in unlinked {
            pool.delete(digest, sink);
        }
        Ok(next.map(|next| Self { next }))
    }
}

/// The message of the first back reference from a key on.
fn first_digest<S: Source>(source: &S, from: &[u8]) -> Result<Option<BodyDigest>, S::Error> {
    let mut found = None;
    source.walk(
        Family::Bodies,
        &[REFERENCE_PREFIX],
        Bound::Included(from),
        &mut |key, _| {
            found = key
                .get(1..)
                .and_then(<[u8]>::first_chunk)
                .copied()
                .map(BodyDigest);
            found.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
        },
    )?;
    Ok(found)
}

/// Adds a message's back references to `stale`, up to the first one that is live.
fn examine<S: Source>(
    source: &S,
    prefix: &[u8],
    stale: &mut Vec<Vec<u8>>,
) -> Result<Verdict, S::Error> {
    let mut verdict = Ok(Verdict::Unlinked);
    source.walk(
        Family::Bodies,
        prefix,
        Bound::Unbounded,
        &mut |key, value| {
            verdict = match is_live(source, key, value) {
                Ok(false) if stale.len() < SWEEP_CHUNK => {
                    stale.push(key.to_vec());
                    return ControlFlow::Continue(());
                }
                Ok(false) => Ok(Verdict::Unknown),
                Ok(true) => Ok(Verdict::Linked),
                Err(error) => Err(error),
            };
            ControlFlow::Break(())
        },
    )?;
    verdict
}

/// Whether the link, or the log entry that writes it, exists. A damaged back reference keeps its message.
fn is_live<S: Source>(source: &S, key: &[u8], value: &[u8]) -> Result<bool, S::Error> {
    let (Some(link), Ok(index)) = (key.last_chunk::<8>(), read_number(key, value)) else {
        return Ok(true);
    };
    if source.value(Family::Bodies, link)?.is_some() {
        return Ok(true);
    }
    let Some(partition) = Number(u64::from_be_bytes(*link))
        .partition()
        .filter(|_| index > 0)
    else {
        return Ok(false);
    };
    Ok(source
        .value(Family::Log, &LogKey { partition, index }.to_bytes())?
        .is_some())
}
