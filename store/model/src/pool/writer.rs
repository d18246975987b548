//! Writes pooled messages and their back references.

use std::collections::BTreeSet;

use super::{BodyDigest, BodyLink, MESSAGE_PREFIX, PooledBody, REFERENCE_PREFIX};
use crate::limits::RECENT_POOLED_MAX;
use crate::record::{open, write_number};
use crate::{BodyKey, Family, Sink};

/// Remembers which messages are stored, so that the next partition does not write them again.
#[derive(Debug)]
pub(crate) struct PoolWriter {
    recent: BTreeSet<BodyDigest>,
    /// Whether the pool may have a message.
    pub(super) is_used: bool,
}

impl PoolWriter {
    pub(crate) const fn new() -> Self {
        Self {
            recent: BTreeSet::new(),
            is_used: false,
        }
    }

    pub(crate) const fn is_used(&self) -> bool {
        self.is_used
    }

    /// Stores the messages that `data` links to: the log entry at `index`, or a snapshot chunk. Returns the bytes of new messages.
    pub(crate) fn put(
        &mut self,
        data: &[u8],
        bodies: &[PooledBody],
        index: Option<u64>,
        sink: &mut impl Sink,
    ) -> u64 {
        self.is_used |= !bodies.is_empty();
        let mut value = Vec::new();
        for (number, link) in BodyLink::all_in(data) {
            let mut key = link.digest.key(REFERENCE_PREFIX);
            BodyKey(number).write_to(&mut key);
            write_number(&key, index.unwrap_or(0), &mut value);
            sink.put(Family::Bodies, &key, &value);
        }
        if self.recent.len() >= RECENT_POOLED_MAX {
            self.recent.clear();
        }
        let mut bytes = 0;
        for body in bodies {
            let key = body.digest.key(MESSAGE_PREFIX);
            // Another node's damaged copy must not replace an intact one.
            if !self.recent.contains(&body.digest) && open(&key, &body.record).is_ok() {
                self.recent.insert(body.digest);
                sink.put(Family::Bodies, &key, &body.record);
                bytes += body.record.len() as u64;
            }
        }
        bytes
    }

    pub(super) fn delete(&mut self, digest: BodyDigest, sink: &mut impl Sink) {
        self.recent.remove(&digest);
        sink.delete(Family::Bodies, &digest.key(MESSAGE_PREFIX));
    }
}
