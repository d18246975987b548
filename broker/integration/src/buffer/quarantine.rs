//! Sets aside the entries that cannot be decoded, so that no reader of a buffer meets one.
//!
//! Such an entry is not released: the store keeps its bytes, and other replicas keep their copies, which may be intact.

use core::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use shard_engine::{DeadLetterRecord, FailedInput, Lineage};
use shard_rules::{Environment, Scratch};
use shard_runtime::StoreHandle;
use store_model::{BufferKey, Number};
use tracing::warn;

use super::{DEAD_LETTER_PREFIX, DEFERRED_PREFIX, RULE_OWNER_PREFIX};
use crate::lock;

/// The reason for an entry whose record the store cannot decode.
pub(super) const DAMAGED: &str = "the record is damaged";

thread_local! {
    /// Decoding uses no randomness, so the seed does not matter.
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch::new([1; 32]));
}

/// The entries that this process has set aside, by buffer. Scans skip them, because the store moves them in the background.
///
/// It grows by one number for each stored entry that is damaged.
#[derive(Debug, Default)]
pub(super) struct Quarantine(Mutex<BTreeMap<String, BTreeSet<Number>>>);

impl Quarantine {
    pub(super) fn insert(&self, store: &StoreHandle, key: BufferKey<'_>, error: &str) {
        let BufferKey { action, position } = key;
        let mut buffers = lock(&self.0);
        if buffers.entry(action.into()).or_default().insert(position) {
            drop(buffers);
            warn!(
                code = "buffer_entry_damaged",
                action, error, "An entry of an action's buffer is damaged"
            );
            store.quarantine_buffer_entry(key);
        }
    }

    pub(super) fn contains(&self, action: &str, position: Number) -> bool {
        lock(&self.0)
            .get(action)
            .is_some_and(|it| it.contains(&position))
    }
}

/// Decodes an entry's output as the reader of `buffer` will.
pub(super) fn validate(buffer: &str, output: &[u8]) -> Result<(), String> {
    if output.is_empty() {
        return Err(DAMAGED.to_owned());
    }
    SCRATCH.with_borrow_mut(|scratch| {
        let decoded = if let Some(owner) = buffer.strip_prefix(DEAD_LETTER_PREFIX) {
            let malformed = "the dead letter is malformed";
            let content = DeadLetterRecord::decode(output).ok_or(malformed)?.content;
            if !owner.starts_with(RULE_OWNER_PREFIX) {
                return Ok(());
            }
            scratch.validate_recorded(FailedInput::decode(content).ok_or(malformed)?.event)
        } else if buffer.starts_with(DEFERRED_PREFIX) {
            let (_, event) = Lineage::split(output).ok_or("the rule's input is cut short")?;
            scratch.validate_recorded(event)
        } else {
            scratch.restore(output, &Environment::default()).map(|_| ())
        };
        decoded.map_err(|error| error.to_string())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_buffer_refuses_an_entry_that_is_cut_short() {
        // The output and the rule's input have one column, `a`, which is null.
        let intact: [(&str, &[u8]); 4] = [
            ("http:a", b"\x01\0\x08\x01\x01a\x01"),
            ("$rule:r", b"\0\0\0\0\0\0\0\0\0\0\x01\0\x04\x01a\x01\x01\0"),
            ("$dead:http:a", b"\x01\0\0\0\0\0\0\0\0\0\x02no"),
            ("$dead:rule:r", b"\x01\0\0\0\0\0\0\0\0\0\x02no\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\x01\0\x04\x01a\x01\x01\0"),
        ];
        for (buffer, output) in intact {
            assert_eq!(validate(buffer, output), Ok(()));
            for length in 0..output.len() {
                assert!(validate(buffer, &output[..length]).is_err(), "{buffer}");
            }
        }
    }

    #[test]
    fn a_rule_input_with_an_unknown_value_is_refused() {
        let input = b"\0\0\0\0\0\0\0\0\0\0\x01\0\x04\x01a\x01\xff\0";
        assert!(validate("$rule:r", input).is_err());
    }
}
