//! The retained messages of the topics that a shard owns.

mod branches;
mod by_topic;
mod expiring;
mod seek;

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use wire_message::{FilterRef, Instant, Message, TopicRef};

pub use self::branches::{Branch, BranchQuery, Branches};
use self::by_topic::ByTopic;
use self::expiring::Expiring;
use self::seek::{Next, Seeker};

/// Bounds of a shard's retained messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetainedLimits {
    /// The maximum number of messages. Full: new topics are refused, but existing ones can be
    /// updated.
    pub messages_max: usize,
    /// Bytes, as [`Message::cost_bytes`] counts them. Full: a message that does not fit is refused.
    pub bytes_max: usize,
}

/// A message was not retained because a limit is reached.
///
/// Nothing changed: an older message on the topic is still there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RetainedFull {
    /// [`RetainedLimits::bytes_max`] is reached.
    #[error("retained messages reached {limit} bytes")]
    Bytes {
        /// The limit.
        limit: usize,
    },
    /// [`RetainedLimits::messages_max`] is reached.
    #[error("{limit} retained messages are held already")]
    Messages {
        /// The limit.
        limit: usize,
    },
}

/// A position in a scan of retained messages. It stays valid across changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetainedCursor(Position);

impl RetainedCursor {
    /// A cursor that resumes after this topic.
    #[must_use]
    pub fn behind(topic: &str) -> Self {
        Self(Position::After(topic.into()))
    }

    /// A cursor that resumes at the first topic not less than `text`.
    #[must_use]
    pub fn at(text: &str) -> Self {
        Self(Position::From(text.into()))
    }

    /// The text for which [`Self::at`] returns an equivalent cursor.
    #[must_use]
    pub fn start(&self) -> Box<str> {
        match &self.0 {
            // The immediate successor in byte order.
            Position::After(text) => format!("{text}\0").into(),
            Position::From(text) => text.clone(),
            Position::Start => Box::default(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Position {
    After(Box<str>),
    From(Box<str>),
    #[default]
    Start,
}

/// Topics visited per requested message in one scan step.
const VISITS_PER_MESSAGE: usize = 4;

/// Retained messages in the order of their topics.
///
/// A message costs about 18 bytes here; another 12 if it expires.
#[derive(Debug)]
pub struct Retained {
    limits: RetainedLimits,
    messages: BTreeSet<ByTopic>,
    expiring: BTreeSet<Expiring>,
    bytes: usize,
}

impl Retained {
    /// Creates an empty store.
    #[must_use]
    pub const fn new(limits: RetainedLimits) -> Self {
        Self {
            limits,
            messages: BTreeSet::new(),
            expiring: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// Changes the limits. Messages above them stay, and may be replaced by ones that are no larger.
    pub const fn set_limits(&mut self, limits: RetainedLimits) {
        self.limits = limits;
    }

    /// Number of messages, those that have expired and were not removed yet included.
    #[must_use]
    pub fn len(&self) -> usize {
        self.messages.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Bytes of all messages, as [`Message::cost_bytes`] counts them.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Retains `message`, or clears its topic if its payload is empty; returns what was there.
    ///
    /// # Errors
    ///
    /// [`RetainedFull`]; nothing changes then.
    ///
    /// # Specification
    ///
    /// MQTT 5.0 section 3.3.1.3, \[v5 3.3.1-5\] to \[v5 3.3.1-7\].
    pub fn set(&mut self, message: Arc<Message>) -> Result<Option<Arc<Message>>, RetainedFull> {
        // [v5 3.3.1-6], [v5 3.3.1-7]: an empty payload clears the topic and is not stored.
        if message.payload().is_empty() {
            return Ok(self.clear(message.topic()));
        }
        self.check_room(&message)?;
        let old = self
            .messages
            .replace(ByTopic(Arc::clone(&message)))
            .map(|old| old.0);
        self.bytes += message.cost_bytes();
        self.bytes -= old.as_ref().map_or(0, |old| old.cost_bytes());
        self.forget_expiry(old.as_ref());
        if message.expiry().instant().is_some() {
            self.expiring.insert(Expiring(message));
        }
        Ok(old)
    }

    /// Removes and returns a topic's message.
    pub fn clear(&mut self, topic: TopicRef<'_>) -> Option<Arc<Message>> {
        let old = self
            .messages
            .take(topic.as_str().as_bytes())
            .map(|old| old.0);
        self.forget_expiry(old.as_ref());
        self.bytes -= old.as_ref().map_or(0, |old| old.cost_bytes());
        old
    }

    /// The retained message of a topic, unless it has expired.
    #[must_use]
    pub fn get(&self, topic: TopicRef<'_>, now: Instant) -> Option<&Arc<Message>> {
        self.messages
            .get(topic.as_str().as_bytes())
            .map(|entry| &entry.0)
            .filter(|message| !message.expiry().is_past(now))
    }

    /// Removes up to `limit` messages that have expired at `now`, and gives each to `gone`;
    /// returns their number.
    pub fn expire(
        &mut self,
        now: Instant,
        limit: usize,
        mut gone: impl FnMut(&Arc<Message>),
    ) -> usize {
        let mut removed = 0;
        while removed < limit
            && let Some(first) = self.expiring.first()
            && first.0.expiry().is_past(now)
        {
            let message = Arc::clone(&first.0);
            self.clear(message.topic());
            gone(&message);
            removed += 1;
        }
        removed
    }

    /// When the next message expires.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        self.expiring.first()?.0.expiry().instant()
    }

    /// Appends up to `limit` unexpired messages that match `filter` in topic order, and advances
    /// `cursor`. Returns true at the end.
    ///
    /// A topic that exists throughout the scan is returned exactly once. One added or removed
    /// meanwhile may be missed. A step visits at most four times `limit` topics, so it may append
    /// few or no messages without being the last.
    pub fn scan(
        &self,
        filter: FilterRef<'_>,
        cursor: &mut RetainedCursor,
        limit: usize,
        now: Instant,
        out: &mut Vec<Arc<Message>>,
    ) -> bool {
        self.scan_counting(filter, cursor, limit, now, out).0
    }

    /// Like [`Self::scan`], and also returns the number of topics skipped.
    pub fn scan_counting(
        &self,
        filter: FilterRef<'_>,
        cursor: &mut RetainedCursor,
        limit: usize,
        now: Instant,
        out: &mut Vec<Arc<Message>>,
    ) -> (bool, usize) {
        let (prefix, _) = filter.literal_prefix();
        if cursor.0 == Position::Start {
            cursor.0 = Position::From(prefix.into());
        }
        // Most misses are found by the text after the last wildcard, without validating and splitting the topic.
        let suffix = filter
            .as_str()
            .rsplit(['+', '#'])
            .next()
            .unwrap_or_default();
        let visits_max = limit.saturating_mul(VISITS_PER_MESSAGE).max(1);
        let (mut left, mut visits) = (limit, visits_max);
        let mut seeker = Seeker::default();
        let is_last = 'seek: loop {
            let start = match &cursor.0 {
                Position::After(text) => Bound::Excluded(text.as_bytes()),
                Position::From(text) => Bound::Included(text.as_bytes()),
                Position::Start => Bound::Unbounded,
            };
            let mut last = None;
            let mut entries = self.messages.range::<[u8], _>((start, Bound::Unbounded));
            while let Some(ByTopic(message)) = entries.next() {
                if left == 0 || visits == 0 {
                    break;
                }
                visits -= 1;
                last = Some(message);
                let has_suffix = message.topic_bytes().ends_with(suffix.as_bytes());
                if has_suffix && filter.matches(message.topic()) {
                    if !message.expiry().is_past(now) {
                        out.push(Arc::clone(message));
                        left -= 1;
                    }
                    continue;
                }
                let ahead = |count| Some(entries.clone().nth(count)?.0.topic_bytes());
                let topic = || message.topic().as_str();
                match seeker.after_miss(filter.as_str(), topic, ahead) {
                    Next::End => break 'seek true,
                    Next::Following => {}
                    Next::From(text) => {
                        cursor.0 = Position::From(text.into());
                        continue 'seek;
                    }
                }
            }
            if let Some(last) = last {
                cursor.0 = Position::After(last.topic().as_str().into());
            }
            break left > 0 && visits > 0;
        };
        (is_last, (visits_max - visits) - (limit - left))
    }

    /// Checks that a message fits. Only at a limit does that depend on the message that it replaces.
    fn check_room(&self, message: &Message) -> Result<(), RetainedFull> {
        let RetainedLimits {
            messages_max,
            bytes_max,
        } = self.limits;
        let old = || self.messages.get(message.topic_bytes());
        if self.messages.len() >= messages_max && old().is_none() {
            return Err(RetainedFull::Messages {
                limit: messages_max,
            });
        }
        let excess = (self.bytes + message.cost_bytes()).saturating_sub(bytes_max.max(self.bytes));
        if excess > 0 && old().is_none_or(|old| old.0.cost_bytes() < excess) {
            return Err(RetainedFull::Bytes { limit: bytes_max });
        }
        Ok(())
    }

    fn forget_expiry(&mut self, message: Option<&Arc<Message>>) {
        if let Some(message) = message
            && message.expiry().instant().is_some()
        {
            self.expiring.remove(&Expiring(Arc::clone(message)));
        }
    }
}

#[cfg(test)]
mod tests;
