//! The stored form of dead letters: the outputs that an action could not deliver, and the inputs on which a rule failed.
//!
//! ```text
//! record        version 1 | created 8 | length of the reason 2 | reason | an action's output, or a failed input
//! failed input  outputs 4 | actions 1 | tag 8 of each | failures 4 | output 4 and action 1 of each | lineage | recorded event
//! ```

use wire_message::Seed;

use super::lineage::Lineage;
use super::set::RuleAction;

const VERSION: u8 = 1;

/// A dead letter as the output of a buffer entry, whose own time is that of the failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetterRecord<'a> {
    /// When the rule ran, in Unix milliseconds.
    pub created_ms: u64,
    /// Why it failed. At most 65,535 bytes are stored.
    pub reason: &'a [u8],
    /// An encoded output, or a [`FailedInput`].
    pub content: &'a [u8],
}

/// The content of a rule's dead letter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedInput<'a> {
    /// What a replay does not repeat.
    pub progress: Progress,
    /// The lineage with which it is replayed.
    pub lineage: Lineage,
    /// For [`shard_rules::Event::Recorded`].
    pub event: &'a [u8],
}

/// Which actions have taken which outputs of one input. By default none has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of outputs. Their indexes mean nothing to a statement that gives another number.
    outputs: u32,
    /// The [`tag`] of each action.
    actions: Vec<u64>,
    /// The indexes of the output and the action of each failure, in ascending order.
    failures: Vec<(u32, u8)>,
}

/// One action on one output.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub(super) outputs: usize,
    pub(super) output: usize,
    pub(super) actions: &'a [RuleAction],
    pub(super) action: usize,
}

impl<'a> DeadLetterRecord<'a> {
    /// Its stored form.
    #[must_use]
    pub fn encode(&self) -> Box<[u8]> {
        let length = u16::try_from(self.reason.len()).unwrap_or(u16::MAX);
        let parts = [
            &[VERSION][..],
            &self.created_ms.to_be_bytes(),
            &length.to_be_bytes(),
            &self.reason[..length.into()],
            self.content,
        ];
        parts.concat().into()
    }

    /// Reads a stored record; `None` if it is damaged.
    #[must_use]
    pub fn decode(record: &'a [u8]) -> Option<Self> {
        let (created, rest) = record.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (reason, content) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        Some(Self {
            created_ms: u64::from_be_bytes(*created),
            reason,
            content,
        })
    }
}

impl<'a> FailedInput<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Progress {
            outputs,
            actions,
            failures,
        } = &self.progress;
        let mut out = outputs.to_be_bytes().to_vec();
        out.push(action_index(actions.len()));
        out.extend(actions.iter().flat_map(|tag| tag.to_be_bytes()));
        out.extend(output_index(failures.len()).to_be_bytes());
        for (output, action) in failures {
            out.extend(output.to_be_bytes());
            out.push(*action);
        }
        out.extend_from_slice(&self.lineage.join(self.event));
        out
    }

    /// Reads the content of a record; `None` if it is damaged.
    #[must_use]
    pub fn decode(content: &'a [u8]) -> Option<Self> {
        let ([outputs @ .., count], rest) = content.split_first_chunk::<5>()?;
        let (tags, rest) = rest.split_at_checked(usize::from(*count) * 8)?;
        let (count, rest) = rest.split_first_chunk()?;
        let (failures, rest) = rest.split_at_checked(u32::from_be_bytes(*count) as usize * 5)?;
        let (lineage, event) = Lineage::split(rest)?;
        let tags = tags.as_chunks::<8>().0.iter();
        let failures = failures.as_chunks::<5>().0.iter();
        let progress = Progress {
            outputs: u32::from_be_bytes(*outputs),
            actions: tags.map(|tag| u64::from_be_bytes(*tag)).collect(),
            failures: failures
                .map(|[output @ .., action]| (u32::from_be_bytes(*output), *action))
                .collect(),
        };
        Some(Self {
            progress,
            lineage,
            event,
        })
    }
}

impl Progress {
    /// Adds a failure, which must follow the earlier ones. From then on, all other attempts count as done.
    pub(super) fn add_failure(&mut self, attempt: Attempt<'_>) {
        if self.failures.is_empty() {
            let indexes = 0..attempt.actions.len();
            self.actions = indexes.map(|it| tag(attempt.actions, it)).collect();
            self.outputs = output_index(attempt.outputs);
        }
        self.failures
            .push((output_index(attempt.output), action_index(attempt.action)));
    }

    /// Whether an attempt of the rule, which may have been changed since, has succeeded before.
    pub(super) fn has_done(&self, attempt: Attempt<'_>) -> bool {
        let wanted = tag(attempt.actions, attempt.action);
        let action = self.actions.iter().position(|it| *it == wanted);
        self.outputs == output_index(attempt.outputs)
            && action.is_some_and(|action| {
                let failure = (output_index(attempt.output), action_index(action));
                self.failures.binary_search(&failure).is_err()
            })
    }
}

/// Identifies an action across changes of its rule: by its name, and by its place among those of that name and their number.
fn tag(actions: &[RuleAction], index: usize) -> u64 {
    fn name(action: &RuleAction) -> &str {
        match action {
            RuleAction::Buffer(buffer) => &buffer.name,
            RuleAction::Console => "console",
            RuleAction::Republish { .. } => "republish",
            RuleAction::Unavailable => "",
        }
    }
    let own = name(&actions[index]);
    let count = |some: &[RuleAction]| some.iter().filter(|it| name(it) == own).count();
    let place = [count(&actions[..index]), count(actions)].map(action_index);
    Seed(0).hash(&[own.as_bytes(), &place[..]].concat())
}

fn action_index(index: usize) -> u8 {
    u8::try_from(index).expect("a rule has at most 64 actions")
}

fn output_index(index: usize) -> u32 {
    u32::try_from(index).expect("the budget of a rule limits its outputs")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores hold this, so it must stay readable.
    const FAILED_INPUT: &[u8] =
        b"\0\0\0\x03\x01\0\0\0\0\0\0\0\x09\0\0\0\x01\0\0\0\x02\0\0\x01\0\0\0\0\0\0\0\0event";

    fn attempt(
        outputs: usize,
        output: usize,
        actions: &[RuleAction],
        action: usize,
    ) -> Attempt<'_> {
        Attempt {
            outputs,
            output,
            actions,
            action,
        }
    }

    #[test]
    fn a_failed_input_is_written_and_read() {
        let input = FailedInput {
            progress: Progress {
                outputs: 3,
                actions: vec![9],
                failures: vec![(2, 0)],
            },
            lineage: Lineage::root(true),
            event: b"event",
        };
        assert_eq!(input.encode(), FAILED_INPUT);
        assert_eq!(FailedInput::decode(FAILED_INPUT), Some(input));
        for length in 0..FAILED_INPUT.len() - b"event".len() {
            assert_eq!(FailedInput::decode(&FAILED_INPUT[..length]), None);
        }
    }

    #[test]
    fn only_what_is_known_to_have_succeeded_is_done() {
        use RuleAction::{Console, Unavailable};
        let (actions, mut progress) = ([Console, Console], Progress::default());
        assert!(!progress.has_done(attempt(2, 0, &actions, 0)));
        progress.add_failure(attempt(2, 1, &actions, 1));
        let done = [(0, 0), (0, 1), (1, 0), (1, 1)]
            .map(|(output, action)| progress.has_done(attempt(2, output, &actions, action)));
        assert_eq!(done, [true, true, true, false]);
        let extended = [Unavailable, Console, Console];
        let done = [0, 1, 2].map(|action| progress.has_done(attempt(2, 1, &extended, action)));
        assert_eq!(done, [false, true, false]);
        // It is unknown which output, or which of the two actions, is left.
        assert!(!progress.has_done(attempt(1, 0, &actions, 0)));
        assert!(!progress.has_done(attempt(2, 1, &[Console], 0)));
    }
}
