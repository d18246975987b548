//! What bridges need from the broker.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use serde_json::{Map, Value};
use shard_rules::Republish;
use tokio::sync::watch;

/// One output of a rule in the buffer of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its position in the buffer. Positions increase, and may have gaps.
    pub position: u64,
    /// Its number in the store. Unlike the position, this stays the same when another node sends it again.
    pub sequence: u64,
    /// The hash of the client ID. Entries with the same key are sent in order.
    pub key: u64,
    /// When it was appended, in Unix milliseconds.
    pub created_ms: u64,
    /// The ID of the rule. It is empty in an entry that another action passed on as a fallback.
    pub rule: Arc<str>,
    /// The output, as `shard_rules::Output::encode` wrote it.
    pub output: Bytes,
}

/// The size of a buffer, and its totals since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Entries that are not yet finished.
    pub entries: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Entries that were appended.
    pub appended: u64,
    /// Entries that were dropped because the buffer was full.
    pub dropped: u64,
}

/// The durable queue of an action. The broker appends; the action reads entries, and finishes them in any order.
#[async_trait]
pub trait Buffer: Send + Sync {
    /// The unfinished entries at `from` and after it, in order; 0 starts at the oldest.
    ///
    /// Waits until there is one, and returns the first even if it exceeds `max_bytes`. Cancel-safe.
    async fn read(
        &self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, String>;

    /// Reads entries again, by ascending positions. It omits those that are finished, are damaged, or have passed to another node.
    async fn fetch(&self, positions: &[u64]) -> Result<Vec<Entry>, String>;

    /// Removes entries that have been read.
    fn finish(&self, positions: &[u64]);

    /// Its size and totals.
    fn depth(&self) -> Depth;

    /// Changes when entries that have been read pass to another node. `None` if that never happens.
    fn revocations(&self) -> Option<watch::Receiver<()>> {
        None
    }
}

/// An entry that has failed for good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The entry.
    pub entry: Entry,
    /// The target's answer, or why it could not be rendered.
    pub reason: String,
}

/// A message that a source received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceMessage {
    /// The column `payload`.
    pub payload: Bytes,
    /// The properties of an MQTT 5.0 message, encoded as in a PUBLISH: the column `pub_props`.
    pub properties: Bytes,
    /// The other columns, such as `topic` and `offset`. Rules see those that `shard_rules::EventKind::Source` lists.
    pub columns: Map<String, Value>,
}

/// The final result of an action for one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The target confirmed it.
    Success,
    /// It could not be rendered, was rejected, or expired.
    Failed,
}

/// The broker, as bridges see it. Actions and sources are named `type:name`.
#[async_trait]
pub trait Host: Send + Sync {
    /// The buffer of `action`.
    fn buffer(&self, action: &str) -> Arc<dyn Buffer>;

    /// Runs for as long as the threads of the bridges do. New entries that it receives need no other thread to reach their action.
    async fn receive_entries(&self) {}

    /// Runs the rules that select from `source`, and returns when their outputs are durable.
    async fn ingest(&self, source: &str, messages: Vec<SourceMessage>) -> Result<(), String>;

    /// Publishes `entry` as a fallback, and returns when the message is durable. Fails if no subscriber, stream or queue takes it.
    async fn republish(&self, republish: &Republish, entry: &Entry) -> Result<(), String>;

    /// Appends `entry` to the buffer of a fallback action, and returns when it is durable.
    async fn append(&self, action: &str, entry: &Entry) -> Result<(), String>;

    /// Appends to the dead-letter queue of `action`, and returns when that is durable.
    async fn dead_letter(&self, action: &str, rejections: &[Rejection]) -> Result<(), String>;

    /// The size and totals of the dead-letter queue of `action`.
    fn dead_letter_depth(&self, action: &str) -> Depth;

    /// Counts the result of one entry for `rule`.
    fn finished(&self, rule: &str, outcome: Outcome);

    /// Counts entries that `action` dropped after its `request_ttl`, and that no fallback action took.
    fn expired(&self, _action: &str, _count: u64) {}

    /// Raises the alarm `name`, or clears it if there is no `message`.
    fn alarm(&self, name: &str, message: Option<String>);
}
