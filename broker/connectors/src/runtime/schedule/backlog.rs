//! Forms batches from a queue of messages, and halves those that fail.

use core::mem::take;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use crate::contract::Batching;
use crate::limits::BATCHES_BEFORE_GROWTH;
use crate::runtime::window::Message;

/// The messages of one request.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) messages: Vec<Message>,
    /// How often it, or the batch that it is part of, got an error that is retried.
    pub(super) failures: u32,
}

/// Messages that have not failed alone, in order: `parts`, `filling`, `queue`.
#[derive(Debug)]
pub(super) struct Backlog {
    limits: Batching,
    /// What is left of a batch that failed or was split.
    parts: VecDeque<Batch>,
    /// The next batch, its bytes, and when it is sent even if it is not full.
    filling: Vec<Message>,
    bytes: usize,
    deadline: Duration,
    /// The window bounds it.
    queue: VecDeque<Message>,
    /// The current batch size, and the batches that succeeded since it changed.
    pub(super) size: usize,
    successes: u32,
}

impl Backlog {
    pub(super) const fn new(limits: Batching) -> Self {
        Self {
            limits,
            parts: VecDeque::new(),
            filling: Vec::new(),
            bytes: 0,
            deadline: Duration::ZERO,
            queue: VecDeque::new(),
            size: limits.size,
            successes: 0,
        }
    }

    pub(super) fn push(&mut self, message: Message) {
        self.queue.push_back(message);
    }

    /// Adds messages that precede those of their clients in the queue.
    pub(super) fn prepend(&mut self, messages: impl DoubleEndedIterator<Item = Message>) {
        for message in messages.rev() {
            self.queue.push_front(message);
        }
    }

    /// The next batch, if it is due. `divert` gets each message of the queue, and returns those that stay.
    pub(super) fn take(
        &mut self,
        now: Duration,
        mut divert: impl FnMut(Message) -> Option<Message>,
    ) -> Option<Batch> {
        if let Some(part) = self.parts.pop_front() {
            return Some(part);
        }
        while !self.is_full()
            && let Some(message) = self.queue.pop_front()
        {
            let Some(message) = divert(message) else {
                continue;
            };
            self.bytes += message.bytes();
            if self.filling.is_empty() {
                self.deadline = now.saturating_add(self.limits.time);
            } else if self.bytes > self.limits.bytes {
                self.queue.push_front(message);
                break;
            }
            // A message that was deferred has waited already.
            if message.entry().is_none() {
                self.deadline = now;
            }
            self.filling.push(message);
        }
        if now < self.deadline()? && !self.is_full() {
            return None;
        }
        self.bytes = 0;
        Some(Batch {
            messages: take(&mut self.filling),
            failures: 0,
        })
    }

    /// When a batch that is not full is due.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.filling.first().map(|_| self.deadline)
    }

    /// Makes `batch` the next one.
    pub(super) fn put_back(&mut self, batch: Batch) {
        if !batch.messages.is_empty() {
            self.parts.push_front(batch);
        }
    }

    /// Puts back a batch in parts, given the number of each message's part.
    pub(super) fn split(&mut self, batch: Batch, numbers: &[usize]) {
        assert_eq!(batch.messages.len(), numbers.len());
        let (mut parts, failures) = (BTreeMap::<_, Vec<_>>::new(), batch.failures);
        for (message, number) in batch.messages.into_iter().zip(numbers) {
            parts.entry(number).or_default().push(message);
        }
        for messages in parts.into_values().rev() {
            self.put_back(Batch { messages, failures });
        }
    }

    /// Puts back all but the first `count` messages of `batch`.
    pub(super) fn truncate(&mut self, batch: &mut Batch, count: usize) {
        self.put_back(Batch {
            messages: batch.messages.split_off(count),
            failures: batch.failures,
        });
    }

    /// Puts back a batch that has failed, in halves.
    pub(super) fn fail(&mut self, mut batch: Batch, is_rejected: bool) {
        let count = batch.messages.len();
        batch.failures += u32::from(!is_rejected);
        if !is_rejected && batch.failures == 2 && count > self.size / 2 {
            (self.size, self.successes) = (self.size.div_ceil(2), 0);
        }
        // It is first repeated unchanged, so that a target can recognize the duplicate.
        if is_rejected || batch.failures > 1 {
            self.truncate(&mut batch, count / 2);
        }
        self.put_back(batch);
    }

    pub(super) fn count_success(&mut self) {
        self.successes += 1;
        if self.successes == BATCHES_BEFORE_GROWTH {
            (self.size, self.successes) = ((self.size * 2).min(self.limits.size), 0);
        }
    }

    /// Undoes the halving, because an outage explains the failures.
    pub(super) fn forget_failures(&mut self) {
        let messages = self.parts.drain(..).flat_map(|it| it.messages).collect();
        self.put_back(Batch {
            messages,
            failures: 0,
        });
        self.size = self.limits.size;
    }

    /// Moves a client's messages from the failed batch to a backlog of their own, and frees their memory.
    pub(super) fn split_off(&mut self, key: u64) -> Self {
        let mut own = Self::new(self.limits);
        own.size = self.size;
        for part in &mut self.parts {
            let messages = part.messages.extract_if(.., |it| it.key == key);
            own.queue.extend(messages.map(|it| it.deferred()));
        }
        self.parts.retain(|it| !it.messages.is_empty());
        own
    }

    pub(super) fn has_failed_batch(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Whether it has at most `count` messages, and no failed batch.
    pub(super) fn has_at_most(&self, count: usize) -> bool {
        self.parts.is_empty() && self.filling.len() + self.queue.len() <= count
    }

    pub(super) fn into_messages(self) -> impl DoubleEndedIterator<Item = Message> {
        let parts = self.parts.into_iter().flat_map(|it| it.messages);
        parts.chain(self.filling).chain(self.queue)
    }

    const fn is_full(&self) -> bool {
        self.filling.len() >= self.size || self.bytes >= self.limits.bytes
    }
}
