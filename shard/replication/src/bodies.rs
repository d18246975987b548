//! Sends a pooled message once per channel, however many entries link to it.
//!
//! The message precedes the first such entry, and the receiver caches it until the sender says otherwise. These are frames of
//! [`Service::Log`](crate::Service::Log), without a partition:
//!
//! ```text
//! 0 2 | 5 | digest 32 | record    add to the cache
//! 0 2 | 6                         clear the cache
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use store_model::{BodyDigest, BodyLink, PooledBody};

use crate::channel::MalformedFrame;
use crate::limits::{CACHED_BODY_BYTES_MAX, FRAME_BYTES_MAX};

const ADD: [u8; 3] = [0, 0, 5];
const CLEAR: [u8; 3] = [0, 0, 6];

/// Pooled messages by their digests.
pub(crate) type Bodies = BTreeMap<BodyDigest, PooledBody>;

/// What the other end of a channel has cached.
#[derive(Debug, Default)]
pub(crate) struct SentBodies {
    digests: BTreeSet<BodyDigest>,
    bytes: usize,
}

impl SentBodies {
    /// Passes `send` the parts of each frame that the receiver needs to have all of `bodies`.
    pub(crate) fn add(&mut self, bodies: &[PooledBody], mut send: impl FnMut(&[&[u8]])) {
        if self.bytes >= CACHED_BODY_BYTES_MAX {
            self.clear(&mut send);
        }
        for body in bodies.iter().filter(|it| self.digests.insert(it.digest)) {
            self.bytes += body.record.len();
            send(&[&ADD, &body.digest.0, &body.record]);
        }
    }

    pub(crate) fn clear(&mut self, send: impl FnOnce(&[&[u8]])) {
        if !core::mem::take(self).digests.is_empty() {
            send(&[&CLEAR]);
        }
    }
}

/// What this end of a channel has cached.
#[derive(Debug, Default)]
pub(crate) struct ReceivedBodies {
    bodies: Bodies,
    bytes: usize,
}

impl ReceivedBodies {
    pub(crate) fn takes(frame: &[u8]) -> bool {
        frame.starts_with(&ADD) || frame == CLEAR
    }

    pub(crate) fn handle_frame(&mut self, frame: &Bytes) -> Result<(), MalformedFrame> {
        let Some(rest) = frame.strip_prefix(&ADD) else {
            *self = Self::default();
            return Ok(());
        };
        self.bytes += frame.len();
        let parts = rest
            .split_first_chunk()
            .filter(|_| self.bytes <= FRAME_BYTES_MAX);
        let (digest, record) = parts.ok_or(MalformedFrame)?;
        let (digest, record) = (BodyDigest(*digest), frame.slice_ref(record));
        self.bodies.insert(digest, PooledBody { digest, record });
        Ok(())
    }

    /// The message of a link, which the sender must have added.
    pub(crate) fn get(&self, link: &BodyLink) -> Result<PooledBody, MalformedFrame> {
        self.bodies.get(&link.digest).cloned().ok_or(MalformedFrame)
    }
}

#[cfg(test)]
mod tests {
    use scripts_golden::Samples;

    use super::*;

    #[test]
    fn a_message_is_sent_once_until_the_cache_is_cleared() {
        let bodies = [PooledBody {
            digest: BodyDigest([7; 32]),
            record: "record".into(),
        }];
        let (mut sender, mut frames) = (SentBodies::default(), Vec::new());
        sender.add(&bodies, |parts| frames.push(parts.concat()));
        sender.add(&bodies, |_| panic!("it is cached"));
        sender.clear(|parts| frames.push(parts.concat()));
        sender.clear(|_| panic!("the cache is empty"));
        sender.add(&bodies, |parts| frames.push(parts.concat()));
        assert_eq!(frames[2], frames[0]);
        let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "bodies");
        let mut receiver = ReceivedBodies::default();
        for (frame, (name, cached)) in frames.iter().zip([("add", &bodies[..]), ("clear", &[])]) {
            assert!(ReceivedBodies::takes(frame));
            receiver
                .handle_frame(&samples.pin(name, frame).into())
                .unwrap();
            assert!(receiver.bodies.values().eq(cached));
        }
        let truncated = Bytes::copy_from_slice(&frames[0][..34]);
        assert_eq!(receiver.handle_frame(&truncated), Err(MalformedFrame));
    }
}
