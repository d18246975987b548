//! Retained messages in the order of their topics.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use wire_message::Message;

/// A message that is its own key, so that its topic is stored once: 8 bytes.
#[derive(Debug)]
pub(super) struct ByTopic(pub(super) Arc<Message>);

impl Borrow<[u8]> for ByTopic {
    fn borrow(&self) -> &[u8] {
        self.0.topic_bytes()
    }
}

impl Ord for ByTopic {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.topic_bytes().cmp(other.0.topic_bytes())
    }
}

impl PartialOrd for ByTopic {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByTopic {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ByTopic {}
