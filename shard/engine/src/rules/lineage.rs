//! What a message or an event inherits from the rules that led to it.

use crate::limits::{RULE_JOB_BYTES_MAX, RULE_JOB_MESSAGES_MAX};

const ACKNOWLEDGED: u8 = 1;
const FROM_MESSAGE_EVENT: u8 = 2;
const HAS_BUDGET: u8 = 4;

/// The chain of rules that caused an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// Whether it descends from a message whose acknowledgement guarantees durability.
    pub is_acknowledged: bool,
    /// Republish actions that led to it.
    pub(super) depth: u8,
    /// The tag of the last of their rules; 0 if there is none.
    pub(super) last_rule: u64,
    pub(super) is_from_message_event: bool,
    pub(super) budget: Budget,
    /// Whether it continues outside the job of the original message. `budget` then limits it in place of that job's count.
    pub(super) is_detached: bool,
}

/// The part of the root's republish budget that is left for the descendants of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Budget {
    messages: u32,
    bytes: u32,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new((RULE_JOB_MESSAGES_MAX, RULE_JOB_BYTES_MAX))
    }
}

impl Budget {
    fn new((messages, bytes): (usize, usize)) -> Self {
        let narrow = |amount| u32::try_from(amount).unwrap_or(u32::MAX);
        Self {
            messages: narrow(messages),
            bytes: narrow(bytes),
        }
    }

    /// Whether this usage exhausts the budget.
    pub(super) const fn is_spent_by(self, (messages, bytes): (usize, usize)) -> bool {
        messages >= self.messages as usize || bytes >= self.bytes as usize
    }

    /// Divides what remains after this usage into `parts` equal shares.
    pub(super) fn divide(self, (messages, bytes): (usize, usize), parts: usize) -> Self {
        let part = |whole: u32, used| (whole as usize).saturating_sub(used) / parts.max(1);
        Self::new((part(self.messages, messages), part(self.bytes, bytes)))
    }
}

impl Lineage {
    /// The lineage of an event that no rule caused.
    #[must_use]
    pub fn root(is_acknowledged: bool) -> Self {
        Self {
            is_acknowledged,
            ..Self::default()
        }
    }

    /// The lineage for a message that continues in a job of its own.
    pub(crate) const fn detached(self) -> Self {
        Self {
            is_detached: true,
            ..self
        }
    }

    /// The lineage with which a dead letter is replayed: it has the limits of a new message, and still cannot loop.
    pub(super) fn restarted(self) -> Self {
        Self {
            last_rule: self.last_rule,
            is_from_message_event: self.is_from_message_event,
            ..Self::root(true)
        }
    }

    /// Splits an entry in the buffer of a deferred rule into its lineage and its recorded event.
    #[must_use]
    pub fn split(entry: &[u8]) -> Option<(Self, &[u8])> {
        let ([depth, flags, last_rule @ ..], mut event) = entry.split_first_chunk::<10>()?;
        let mut lineage = Self {
            is_acknowledged: flags & ACKNOWLEDGED != 0,
            depth: *depth,
            last_rule: u64::from_be_bytes(*last_rule),
            is_from_message_event: flags & FROM_MESSAGE_EVENT != 0,
            budget: Budget::default(),
            is_detached: flags & HAS_BUDGET != 0,
        };
        if lineage.is_detached {
            let (messages, rest) = event.split_first_chunk::<4>()?;
            let (bytes, rest) = rest.split_first_chunk::<4>()?;
            lineage.budget = Budget {
                messages: u32::from_be_bytes(*messages),
                bytes: u32::from_be_bytes(*bytes),
            };
            event = rest;
        }
        Some((lineage, event))
    }

    /// The entry for [`Self::split`]. It has a budget only if a republish led to it: otherwise it is a root itself.
    pub(super) fn join(self, event: &[u8]) -> Box<[u8]> {
        let has_budget = self.depth > 0;
        let flags = (u8::from(self.is_acknowledged) * ACKNOWLEDGED)
            | (u8::from(self.is_from_message_event) * FROM_MESSAGE_EVENT)
            | (u8::from(has_budget) * HAS_BUDGET);
        let budget = [self.budget.messages, self.budget.bytes].map(u32::to_be_bytes);
        let budget = if has_budget {
            budget.as_flattened()
        } else {
            &[]
        };
        let last_rule = self.last_rule.to_be_bytes();
        [&[self.depth, flags][..], &last_rule, budget, event]
            .concat()
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_without_a_share_has_the_whole_budget() {
        let stored = b"\x02\x01\0\0\0\0\0\0\0\x07event";
        let expected = Lineage {
            depth: 2,
            last_rule: 7,
            ..Lineage::root(true)
        };
        assert_eq!(Lineage::split(stored), Some((expected, &b"event"[..])));
        assert_eq!(*Lineage::root(true).join(b"e"), *b"\0\x01\0\0\0\0\0\0\0\0e");
    }

    #[test]
    fn an_entry_after_a_republish_keeps_its_share() {
        let stored = b"\x02\x05\0\0\0\0\0\0\0\x07\0\0\0\x03\0\0\x01\0event";
        let lineage = Lineage {
            depth: 2,
            last_rule: 7,
            budget: Budget::new((8, 522)).divide((2, 10), 2),
            ..Lineage::root(true)
        };
        assert_eq!(*lineage.join(b"event"), *stored);
        let expected = (lineage.detached(), &b"event"[..]);
        assert_eq!(Lineage::split(stored), Some(expected));
        assert_eq!(Lineage::split(&stored[..17]), None);
    }
}
