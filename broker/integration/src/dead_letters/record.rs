//! A dead letter, as it is read from its queue.

use std::sync::Arc;

use broker_connectors::{Entry, Rejection};
use bytes::Bytes;
use shard_engine::DeadLetterRecord;

/// An output that an action could not deliver, or an input on which a rule failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Its position in the queue. IDs increase, and have gaps.
    pub id: u64,
    /// The ID of the rule; empty if another action passed it on as a fallback.
    pub rule: Arc<str>,
    /// When the rule ran, in Unix milliseconds.
    pub created_ms: u64,
    /// When it was rejected.
    pub rejected_ms: u64,
    /// The target's answer, why it could not be rendered, or the rule's error.
    pub reason: String,
    /// The output, for `shard_rules::Scratch::restore`, or an encoded `shard_engine::FailedInput`.
    pub output: Bytes,
}

pub(super) fn encode(Rejection { entry, reason }: &Rejection) -> Box<[u8]> {
    let record = DeadLetterRecord {
        created_ms: entry.created_ms,
        reason: reason.as_bytes(),
        content: &entry.output,
    };
    record.encode()
}

impl DeadLetter {
    /// A damaged record has no output, and says so in its reason.
    pub(super) fn decode(entry: &Entry) -> Self {
        let DeadLetterRecord {
            created_ms,
            reason,
            content,
        } = DeadLetterRecord::decode(&entry.output).unwrap_or(DeadLetterRecord {
            created_ms: 0,
            reason: b"the record is damaged",
            content: &[],
        });
        Self {
            id: entry.position,
            rule: Arc::clone(&entry.rule),
            created_ms,
            rejected_ms: entry.created_ms,
            reason: String::from_utf8_lossy(reason).into_owned(),
            output: entry.output.slice_ref(content),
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
