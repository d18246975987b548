//! A stream's stored metadata, and how far it follows the stream's declaration.

use std::sync::Arc;
use std::time::Duration;

use store_model::{
    Number, Operation, PutSession, SessionKind, StreamDeclaration, StreamEpoch, StreamHead,
    StreamIdentity, StreamMetadata, UnixMillis, stream_client,
};

use super::limits::EPOCHS_MAX;
use crate::interface::{STREAM_GRACE_PERIOD, StoredStream, StreamMismatch};
use crate::settings::StreamDefinition;

/// The ID in a reader's position is the stream's ID plus the number of an epoch, which is below this.
const EPOCH_END: u64 = 1 << 43;

/// The epoch of a start beyond the end of the stream. A leader can't vouch for it, because a later one may have more messages.
pub(super) const EPOCH_UNKNOWN: u64 = EPOCH_END - 1;

#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    /// `None` until it is declared.
    metadata: Option<StreamMetadata>,
    undeclared_at: Option<UnixMillis>,
    /// The immutable field in which the declaration differs.
    conflict: Option<&'static str>,
    /// Whether the session record is outdated.
    is_dirty: bool,
}

/// Where a reader continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resume {
    /// At its position.
    Intact,
    /// At this offset, from which on it has read other messages than the stream has now.
    Reset(u64),
    /// The same, unless this leader is deposed and only lacks the newest messages.
    Ahead(u64),
}

impl Lifecycle {
    pub(super) fn load(stored: &StreamDeclaration, head: &StreamHead, now: UnixMillis) -> Self {
        let mut loaded = Self {
            metadata: stored.metadata.clone(),
            undeclared_at: stored.undeclared_at,
            ..Self::default()
        };
        loaded.begin_epoch(head.next, now);
        loaded
    }

    fn begin_epoch(&mut self, first: u64, now: UnixMillis) {
        let number = now.0.max(self.epoch().saturating_add(1));
        if let Some(StreamMetadata { epochs, .. }) = &mut self.metadata {
            epochs.retain(|it| it.first < first);
            if epochs.len() >= EPOCHS_MAX {
                epochs.remove(0);
            }
            epochs.push(StreamEpoch { number, first });
            self.is_dirty = true;
        }
    }

    fn epochs(&self) -> &[StreamEpoch] {
        self.metadata
            .as_ref()
            .map_or_default(|it| it.epochs.as_slice())
    }

    /// The number of the current epoch.
    pub(super) fn epoch(&self) -> u64 {
        self.epochs().last().map_or(0, |it| it.number)
    }

    /// Counts an imported message among those that were loaded, unless the current epoch has messages.
    pub(super) fn import(&mut self, offset: u64, head: &StreamHead) {
        let current = self.metadata.as_mut().and_then(|it| it.epochs.last_mut());
        if let Some(epoch) = current.filter(|it| it.first == head.next) {
            (epoch.first, self.is_dirty) = (offset + 1, true);
        }
    }

    /// Checks a reader's position against the end of the epoch in which it was taken.
    pub(super) fn resume(&self, id: u64, offset: u64, head: &StreamHead) -> Resume {
        let (number, epochs) = (id.wrapping_sub(head.id), self.epochs());
        if number >= EPOCH_END {
            // It has read a deleted stream of the same name.
            return Resume::Reset(0);
        }
        let later = epochs.iter().find(|it| it.number > number);
        let is_future = |it: &&StreamEpoch| it.number < number && number != EPOCH_UNKNOWN;
        let successor = later.or(epochs.last().filter(is_future));
        match successor.map_or(head.next, |it| it.first) {
            end if offset <= end => Resume::Intact,
            end if later.is_some() => Resume::Reset(end),
            end => Resume::Ahead(end),
        }
    }

    /// Adopts what harms no stored message, and limits whose grace period has ended.
    pub(super) fn declare(
        &mut self,
        declared: &StreamDefinition,
        has_tenants: bool,
        head: &StreamHead,
        now: UnixMillis,
    ) {
        self.is_dirty |= self.undeclared_at.take().is_some();
        let retention = declared.retention();
        if self.metadata.is_none() {
            self.metadata = Some(StreamMetadata {
                identity: declared.identity(),
                retention,
                lowered: None,
                has_tenant_keys: false,
                epochs: Vec::new(),
            });
            self.begin_epoch(head.next, now);
        }
        let is_truncated = self
            .metadata
            .as_ref()
            .is_some_and(|it| it.retention != retention)
            && self
                .describe(head)
                .is_some_and(|it| it.is_truncated_by(declared, now));
        let Some(stored) = &mut self.metadata else {
            return;
        };
        self.conflict = declared.conflict(&stored.identity);
        if head.messages == 0 && (self.conflict.is_some() || stored.has_tenant_keys != has_tenants)
        {
            (stored.identity, stored.has_tenant_keys) = (declared.identity(), has_tenants);
            (self.conflict, self.is_dirty) = (None, true);
        }
        let since = stored
            .lowered
            .filter(|it| it.0 == retention)
            .map_or(now, |it| it.1);
        let limits = if is_truncated && now < deadline(since) {
            (stored.retention.widest(retention), Some((retention, since)))
        } else {
            (retention, None)
        };
        self.is_dirty |= limits != (stored.retention, stored.lowered);
        (stored.retention, stored.lowered) = limits;
    }

    /// Ends the grace period of lowered limits.
    pub(super) fn apply_limits(&mut self) {
        if let Some(stored) = &mut self.metadata
            && let Some((retention, _)) = stored.lowered.take()
        {
            (stored.retention, self.is_dirty) = (retention, true);
        }
    }

    /// Notes that the declaration is missing. Returns whether the grace period has ended.
    pub(super) fn undeclare(&mut self, now: UnixMillis) -> bool {
        self.is_dirty |= self.undeclared_at.is_none();
        now >= deadline(*self.undeclared_at.get_or_insert(now))
    }

    /// A declaration with the stored immutable fields and the limits in force.
    pub(super) fn effective(&self, declared: &Arc<StreamDefinition>) -> Arc<StreamDefinition> {
        let own = declared.retention();
        let differs =
            |it: &&StreamMetadata| it.retention != own || declared.conflict(&it.identity).is_some();
        let Some(StreamMetadata {
            identity,
            retention,
            ..
        }) = self.metadata.as_ref().filter(differs)
        else {
            return Arc::clone(declared);
        };
        Arc::new(StreamDefinition {
            filter: identity.filter.clone(),
            key: identity.key.clone(),
            is_last_value: identity.is_last_value,
            queue: declared.queue.clone().filter(|_| identity.is_queue),
            age_max: declared
                .age_max
                .max(Duration::from_millis(retention.age_ms)),
            bytes_max: declared.bytes_max.max(retention.bytes),
            messages_max: declared.messages_max.max(retention.messages),
            ..StreamDefinition::clone(declared)
        })
    }

    pub(super) fn identity(&self) -> Option<&StreamIdentity> {
        self.metadata.as_ref().map(|it| &it.identity)
    }

    pub(super) fn has_tenant_keys(&self) -> bool {
        self.metadata.as_ref().is_some_and(|it| it.has_tenant_keys)
    }

    /// Whether it has never been declared and never had a message, like the stream that replaces a deleted one.
    pub(super) const fn is_unused(&self, head: &StreamHead) -> bool {
        self.metadata.is_none() && head.next == 0
    }

    pub(super) fn describe(&self, head: &StreamHead) -> Option<StoredStream> {
        Some(StoredStream {
            metadata: self.metadata.clone()?,
            messages: head.messages,
            bytes: head.bytes,
            oldest: head.oldest,
        })
    }

    pub(super) fn mismatches(&self) -> Vec<StreamMismatch> {
        if let Some(since) = self.undeclared_at {
            return vec![StreamMismatch::Undeclared(deadline(since))];
        }
        let lowered = self.metadata.as_ref().and_then(|it| it.lowered);
        let limits = lowered.map(|(_, since)| StreamMismatch::Limits(deadline(since)));
        self.conflict
            .map(StreamMismatch::Field)
            .into_iter()
            .chain(limits)
            .collect()
    }

    pub(super) const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// The write of the session record.
    pub(super) fn record(&mut self, name: &str, session: Number) -> Operation {
        self.is_dirty = false;
        Operation::PutSession(Box::new(PutSession {
            session,
            client: stream_client(name),
            kind: SessionKind::Stream(Box::new(StreamDeclaration {
                metadata: self.metadata.clone(),
                undeclared_at: self.undeclared_at,
            })),
        }))
    }
}

const fn deadline(since: UnixMillis) -> UnixMillis {
    UnixMillis(since.0.saturating_add(STREAM_GRACE_PERIOD.as_secs() * 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_epochs(epochs: impl IntoIterator<Item = (u64, u64)>) -> Lifecycle {
        let mut lifecycle = Lifecycle {
            metadata: StreamMetadata::decode("1 0 0 0 1 0 9 9 9 9 9 9 0\0t/#\0"),
            ..Lifecycle::default()
        };
        for (time, first) in epochs {
            lifecycle.begin_epoch(first, UnixMillis(time));
        }
        lifecycle
    }

    #[test]
    fn a_position_is_valid_up_to_the_end_of_its_epoch() {
        let lifecycle = with_epochs([(10, 0), (20, 100), (30, 100), (40, 200)]);
        let head = StreamHead {
            id: u64::MAX,
            next: 300,
            ..StreamHead::default()
        };
        for (epoch, offset, expected) in [
            (10, 100, Resume::Intact),
            (10, 101, Resume::Reset(100)),
            (20, 150, Resume::Reset(100)),
            (30, 200, Resume::Intact),
            (35, 250, Resume::Reset(200)),
            (40, 300, Resume::Intact),
            (40, 301, Resume::Ahead(300)),
            (50, 200, Resume::Intact),
            (50, 250, Resume::Ahead(200)),
            (EPOCH_UNKNOWN, 300, Resume::Intact),
            (EPOCH_UNKNOWN, 301, Resume::Ahead(300)),
            (EPOCH_END, 5, Resume::Reset(0)),
        ] {
            let id = head.id.wrapping_add(epoch);
            assert_eq!(
                lifecycle.resume(id, offset, &head),
                expected,
                "{epoch} {offset}"
            );
        }
    }

    #[test]
    fn epochs_are_bounded_and_ascend_although_the_clock_stands_still() {
        let lifecycle = with_epochs((0..1000).map(|first| (7, first)));
        assert_eq!(
            (lifecycle.epochs().len(), lifecycle.epoch()),
            (EPOCHS_MAX, 1006)
        );
        assert_eq!(
            lifecycle.resume(7, 1, &StreamHead::default()),
            Resume::Intact
        );
    }
}
