//! What the configuration does to stored streams: checks and warnings before a change, and alarms after it.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use broker_config::{key_expression, stream_key};
use broker_consensus::next_tick;
use futures_util::future::join_all;
use jiff::Timestamp;
use shard_engine::{
    AdminQuery, AdminReply, STREAM_GRACE_PERIOD, StoredStream, StreamCommand, StreamDefinition,
    StreamMismatch, StreamQuery, StreamReply, dead_letter_name, dead_letter_owner,
};
use store_model::UnixMillis;
use tokio::time::sleep_until;

use super::BrokerHandle;
use crate::clock::wall_time;

const ALARM_INTERVAL: Duration = Duration::from_secs(2);

/// The declarations of one name before and after a change.
#[derive(Default)]
struct Change {
    old: Option<StreamDefinition>,
    new: Option<StreamDefinition>,
}

impl BrokerHandle {
    /// Compares new declarations with the store. Returns a warning for each stream whose messages they affect.
    ///
    /// # Errors
    ///
    /// The first immutable field that would change.
    pub async fn check_streams(&self, next: &[StreamDefinition]) -> Result<Vec<String>, String> {
        let mut changes = BTreeMap::<Arc<str>, Change>::new();
        for old in with_dead_letters(&self.streams()) {
            let change = changes.entry(Arc::clone(&old.name)).or_default();
            change.old = Some(old);
        }
        for new in with_dead_letters(next) {
            let change = changes.entry(Arc::clone(&new.name)).or_default();
            change.new = Some(new);
        }
        changes.retain(|_, it| it.old != it.new);
        let mut queries = Vec::new();
        for name in changes.keys() {
            queries.push(self.query_stream(name, StreamQuery::Command(StreamCommand::Describe)));
        }
        let (replies, mut warnings) = (join_all(queries).await, Vec::new());
        for ((name, change), reply) in changes.iter().zip(replies) {
            change.check(&reply)?;
            warnings.extend(change.warning(name, &reply));
        }
        Ok(warnings)
    }

    /// One line each for the stored messages and dead letters of `name` that are lost if the limits of `next` apply at once,
    /// or without `next`, if it is deleted. `None` if a leader does not answer.
    pub async fn stream_losses(
        &self,
        name: &str,
        is_queue: bool,
        next: Option<&StreamDefinition>,
    ) -> Option<Vec<String>> {
        let kind = if is_queue { "queue" } else { "stream" };
        let letters = next.and_then(StreamDefinition::dead_letters);
        let mut parts = vec![(Arc::from(name), next, "message")];
        parts.extend(is_queue.then(|| (dead_letter_name(name), letters.as_ref(), "dead letter")));
        let mut lines = Vec::new();
        for (stored_name, next, noun) in parts {
            let describe = StreamQuery::Command(StreamCommand::Describe);
            let reply = self.query_stream(&stored_name, describe).await;
            if reply == StreamReply::Unavailable {
                return None;
            }
            if let StreamReply::Stored(Some(stored)) = reply {
                lines.extend(loss(&format!("{kind} {name}"), &stored, next, noun));
            }
        }
        Some(lines)
    }

    /// Keeps an alarm raised for each stream on this node that differs from the configuration. Never returns.
    pub async fn watch_streams(self) {
        let mut former = BTreeMap::<String, String>::new();
        loop {
            if let Some(present) = self.stream_alarms().await {
                // Only what is seen twice counts, because an explicit deletion passes through the same states.
                for name in former.keys() {
                    self.set_alarm(name, present.get(name).cloned());
                }
                former = present;
            }
            sleep_until(next_tick(ALARM_INTERVAL)).await;
        }
    }

    /// Messages by the name of their alarm; `None` if a shard does not answer.
    async fn stream_alarms(&self) -> Option<BTreeMap<String, String>> {
        let mut alarms = BTreeMap::new();
        for shard in self.shards() {
            let reply = self
                .query_shard(shard, AdminQuery::StreamMismatches)
                .await?;
            if let AdminReply::StreamMismatches(found) = reply {
                alarms.extend(found.iter().filter_map(|(name, it)| alarm(name, *it)));
            }
        }
        Some(alarms)
    }
}

impl Change {
    /// Refuses other immutable fields than the stored ones, or if those are unknown, than the declared ones.
    fn check(&self, reply: &StreamReply) -> Result<(), String> {
        let Some(new) = self
            .new
            .as_ref()
            .filter(|it| dead_letter_owner(&it.name).is_none())
        else {
            return Ok(());
        };
        let identity = match (reply, &self.old) {
            (_, Some(old)) if new.conflict(&old.identity()).is_none() => return Ok(()),
            (StreamReply::Stored(Some(it)), _) if it.messages > 0 => it.metadata.identity.clone(),
            (_, Some(old)) => old.identity(),
            (_, None) => return Ok(()),
        };
        new.conflict(&identity).map_or(Ok(()), |field| {
            let key = stream_key(&new.name, identity.is_queue);
            Err(format!(
                "the `{field}` of the stored `{key}` can't be changed. To keep its messages, declare it with \
                 topic_filter = {:?}, is_lastvalue = {} and key_expression = {:?}; otherwise delete it first",
                identity.filter.as_str(),
                identity.is_last_value,
                key_expression(&identity.key)
            ))
        })
    }

    fn warning(&self, name: &str, reply: &StreamReply) -> Option<String> {
        let stored = if let StreamReply::Stored(stored) = reply {
            Some(stored.as_ref().filter(|it| it.messages > 0)?)
        } else if dead_letter_owner(name).is_some() {
            return None;
        } else {
            None
        };
        let messages = stored.map_or_else(
            || "messages".to_owned(),
            |it| format!("{} messages", it.messages),
        );
        let hours = STREAM_GRACE_PERIOD.as_secs() / 3600;
        let when = format!("in {hours} hours, unless this is undone");
        let Some(new) = &self.new else {
            return Some(format!(
                "`{name}` is no longer declared and stops storing: its {messages} are deleted {when}"
            ));
        };
        let is_truncated = match stored {
            Some(stored) => stored.is_truncated_by(new, wall_time()),
            None => new.lowers_limits(self.old.as_ref()?),
        };
        if is_truncated {
            return Some(format!(
                "`{name}` has lower limits: the oldest of its {messages} are deleted {when}"
            ));
        }
        self.old
            .is_none()
            .then(|| format!("`{name}` is recovered with its {messages}"))
    }
}

/// What `stored` loses to the limits of `next`, or without `next` to its deletion.
fn loss(
    owner: &str,
    stored: &StoredStream,
    next: Option<&StreamDefinition>,
    noun: &str,
) -> Option<String> {
    let counted = |count: u64| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let all = counted(stored.messages);
    let Some(next) = next else {
        return (stored.messages > 0).then(|| format!("{owner} is deleted with {all}"));
    };
    let any_number = StreamDefinition {
        messages_max: u64::MAX,
        ..next.clone()
    };
    // How many exceed an age or a size is known only after a scan.
    let excess = if stored.is_truncated_by(&any_number, wall_time()) {
        format!("up to {all}")
    } else if stored.is_truncated_by(next, wall_time()) {
        counted(stored.messages.saturating_sub(next.messages_max))
    } else {
        return None;
    };
    Some(format!("the lower limits of {owner} delete {excess}"))
}

fn with_dead_letters(all: &[StreamDefinition]) -> Vec<StreamDefinition> {
    let dead_letters = all.iter().filter_map(StreamDefinition::dead_letters);
    all.iter().cloned().chain(dead_letters).collect()
}

/// The name and message of an alarm.
fn alarm(name: &str, mismatch: StreamMismatch) -> Option<(String, String)> {
    let time =
        |at: UnixMillis| Timestamp::from_second((at.0 / 1000).cast_signed()).unwrap_or_default();
    let pending = format!("stream_deletion_pending:{name}");
    Some(match mismatch {
        // Dead letters do not depend on their queue's fields.
        StreamMismatch::Field(_) if dead_letter_owner(name).is_some() => return None,
        StreamMismatch::Field(field) => (
            format!("stream_conflict:{name}"),
            format!(
                "The declared `{field}` of {name} is not in force, because its messages were stored with another; undo the change, or purge it"
            ),
        ),
        StreamMismatch::Limits(at) => (
            pending,
            format!(
                "Lower limits delete messages of {name} at {}; raise them, or confirm them through the API",
                time(at)
            ),
        ),
        StreamMismatch::Undeclared(at) => (
            pending,
            format!(
                "{name} is not declared, and its messages are deleted at {}; declare it again, or delete it",
                time(at)
            ),
        ),
    })
}
