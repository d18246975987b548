//! A dead letter as the output of a buffer entry, whose own time is that of the rejection.
//!
//! ```text
//! version 1 | created 8 | length of the reason 2 | reason | the rule's output
//! ```

use std::sync::Arc;

use broker_connectors::{Entry, Rejection};
use bytes::Bytes;

const VERSION: u8 = 1;

/// An output that an action could not deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Its position in the queue. IDs increase, and have gaps.
    pub id: u64,
    /// The ID of the rule; empty if another action passed it on as a fallback.
    pub rule: Arc<str>,
    /// When it entered the action's buffer, in Unix milliseconds.
    pub created_ms: u64,
    /// When it was rejected.
    pub rejected_ms: u64,
    /// The target's answer, or why it could not be rendered.
    pub reason: String,
    /// The output, for `shard_rules::Scratch::restore`.
    pub output: Bytes,
}

pub(super) fn encode(Rejection { entry, reason }: &Rejection) -> Box<[u8]> {
    let length = u16::try_from(reason.len()).unwrap_or(u16::MAX);
    let parts = [
        &[VERSION][..],
        &entry.created_ms.to_be_bytes(),
        &length.to_be_bytes(),
        &reason.as_bytes()[..length.into()],
        &entry.output,
    ];
    parts.concat().into()
}

impl DeadLetter {
    /// The creation time, the reason and the output in a record.
    pub(crate) fn split(record: &[u8]) -> Option<(u64, &[u8], &[u8])> {
        let (created, rest) = record.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (reason, output) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        Some((u64::from_be_bytes(*created), reason, output))
    }

    /// A damaged record has no output, and says so in its reason.
    pub(super) fn decode(entry: &Entry) -> Self {
        let (created_ms, reason, output) =
            Self::split(&entry.output).unwrap_or((0, b"the record is damaged", &[]));
        Self {
            id: entry.position,
            rule: Arc::clone(&entry.rule),
            created_ms,
            rejected_ms: entry.created_ms,
            reason: String::from_utf8_lossy(reason).into_owned(),
            output: entry.output.slice_ref(output),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores hold this, so it must stay readable.
    const VERSION_1: &[u8] = b"\x01\0\0\0\0\0\0\x03\xe8\0\x08HTTP 400out\xff";

    fn entry(created_ms: u64, output: &'static [u8]) -> Entry {
        Entry {
            position: 7,
            sequence: 7,
            key: 0,
            created_ms,
            rule: "r".into(),
            output: Bytes::from_static(output),
        }
    }

    #[test]
    fn version_1_is_written_and_read() {
        let (entry_before, reason) = (entry(1000, b"out\xff"), "HTTP 400".to_owned());
        let expected = DeadLetter {
            id: 7,
            rule: "r".into(),
            created_ms: 1000,
            rejected_ms: 2000,
            reason: reason.clone(),
            output: entry_before.output.clone(),
        };
        assert_eq!(DeadLetter::decode(&entry(2000, VERSION_1)), expected);
        let entry = entry_before;
        assert_eq!(&*encode(&Rejection { entry, reason }), VERSION_1);
    }

    #[test]
    fn a_record_that_is_cut_short_is_damaged() {
        for length in 0..19 {
            let letter = DeadLetter::decode(&entry(0, &VERSION_1[..length]));
            assert_eq!(letter.reason, "the record is damaged");
            assert!(letter.output.is_empty());
        }
    }
}
