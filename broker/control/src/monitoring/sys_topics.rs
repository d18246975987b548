//! The messages that the broker publishes about itself under `$SYS/brokers`.
//!
//! The topics are the conventional ones: `$SYS/brokers` (the nodes), and under `$SYS/brokers/<node>/` the topics `version`,
//! `sysdescr`, `uptime`, `datetime`, `stats/<a/b>` and `metrics/<a/b>`. Only the nodes, the version and the description are
//! retained, because the other values go stale.

use std::time::SystemTime;

use jiff::Timestamp;
use wire_message::{Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, TopicRef};

use super::metrics::{dotted_counters, dotted_gauges};
use super::status::duration;
use crate::shards::Snapshot;

/// A message for a `$SYS` topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SysMessage {
    /// The topic name.
    pub topic: String,
    /// The payload.
    pub payload: String,
    /// The retain flag.
    pub retain: bool,
}

impl SysMessage {
    fn new(topic: String, payload: impl Into<String>) -> Self {
        Self {
            topic,
            payload: payload.into(),
            retain: false,
        }
    }

    fn retained(topic: String, payload: impl Into<String>) -> Self {
        Self {
            retain: true,
            ..Self::new(topic, payload)
        }
    }

    /// The message as the engine publishes it.
    ///
    /// # Panics
    ///
    /// Never: the node's name was checked when the configuration was read.
    #[must_use]
    pub fn to_message(&self) -> Message {
        let message = MessageRef {
            topic: TopicRef::new(&self.topic).expect("the node's name is one level of a topic"),
            payload: self.payload.as_bytes(),
            properties: &[],
            qos: Qos::AtMostOnce,
            retain: self.retain,
            expiry: Expiry::NEVER,
            // The publishing shard sets the time.
            received_at: Instant::ZERO,
            publisher: PublisherId::BROKER,
            provenance: Provenance::NONE,
        };
        message.to_message()
    }
}

/// Uptime and date: every heartbeat.
#[must_use]
pub fn heartbeat(snapshot: &Snapshot) -> Vec<SysMessage> {
    let topic = |name: &str| format!("$SYS/brokers/{}/{name}", snapshot.node.name);
    vec![
        SysMessage::new(topic("uptime"), duration(snapshot.uptime())),
        SysMessage::new(topic("datetime"), rfc3339(snapshot.now)),
    ]
}

/// Like [`heartbeat`], with the uptime in milliseconds, as in EMQX.
pub(crate) fn emqx_heartbeat(snapshot: &Snapshot) -> Vec<SysMessage> {
    let topic = |name: &str| format!("$SYS/brokers/{}/{name}", snapshot.node.name);
    vec![
        SysMessage::new(topic("uptime"), snapshot.uptime().as_millis().to_string()),
        SysMessage::new(topic("datetime"), rfc3339(snapshot.now)),
    ]
}

/// Nodes, version, description, statistics and metrics: every `sys_msg_interval`.
#[must_use]
pub fn metrics(snapshot: &Snapshot) -> Vec<SysMessage> {
    let node = &snapshot.node;
    let topic = |name: &str| format!("$SYS/brokers/{}/{name}", node.name);
    let path = |dotted: &str| dotted.replace('.', "/");
    let mut messages = vec![
        SysMessage::retained("$SYS/brokers".to_owned(), node.name.clone()),
        SysMessage::retained(topic("version"), node.version),
        SysMessage::retained(topic("sysdescr"), "Skein, an MQTT broker"),
    ];
    for (level, metrics) in [
        ("stats", dotted_gauges(snapshot)),
        ("metrics", dotted_counters(snapshot)),
    ] {
        messages.extend(metrics.into_iter().map(|(name, _, value)| {
            SysMessage::new(topic(&format!("{level}/{}", path(name))), value.to_string())
        }));
    }
    messages
}

/// UTC to the second, as in `2026-02-28T23:59:59Z`.
fn rfc3339(time: SystemTime) -> String {
    format!("{:.0}", Timestamp::try_from(time).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn dates_are_formatted_as_rfc_3339() {
        let at = |seconds| rfc3339(UNIX_EPOCH + Duration::from_secs(seconds));
        assert_eq!(at(0), "1970-01-01T00:00:00Z");
        assert_eq!(at(951_827_696), "2000-02-29T12:34:56Z");
        assert_eq!(at(1_772_323_199), "2026-02-28T23:59:59Z");
        assert_eq!(at(4_107_542_400), "2100-03-01T00:00:00Z");
    }
}
