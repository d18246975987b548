//! `/drops`: dropped messages by reason, with recent examples.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use axum::Json;
use broker_control::{BrokerHandle, Snapshot};
use serde::Serialize;
use shard_engine::limits::DROP_EXAMPLES_MAX;
use shard_engine::{AdminQuery, AdminReply, Cause, Counters, Diagnostic, Discards, SampledDrop};
use utoipa::ToSchema;
use wire_message::ClientId;

use crate::request::{Problem, time};

/// Why a message or a delivery was dropped. `refused`: by authorization, a limit, a rule or a hook
#[derive(Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum DropReason {
    BacklogFull,
    Expired,
    MessageExpired,
    NoLocal,
    NoSubscribers,
    Qos0Offline,
    QueueFull,
    Refused,
    Revoked,
    SessionEnded,
    TooLarge,
    WaitingFull,
}

impl From<SampledDrop> for DropReason {
    fn from(reason: SampledDrop) -> Self {
        match reason {
            SampledDrop::BacklogFull => Self::BacklogFull,
            SampledDrop::Expired => Self::MessageExpired,
            SampledDrop::NoLocal => Self::NoLocal,
            SampledDrop::NoSubscribers => Self::NoSubscribers,
            SampledDrop::Qos0Offline => Self::Qos0Offline,
        }
    }
}

impl DropReason {
    /// The client diagnostics that are examples of it.
    const fn causes(self) -> &'static [Cause] {
        match self {
            Self::Expired => &[Cause::Expired],
            Self::QueueFull => &[Cause::QueueFull],
            Self::Refused => &[
                Cause::PublishDenied,
                Cause::PublishUnchecked,
                Cause::PublishRefused,
            ],
            Self::Revoked => &[Cause::SubscriptionRevoked],
            Self::SessionEnded => &[Cause::SessionEnded],
            Self::TooLarge => &[Cause::TooLarge],
            Self::WaitingFull => &[Cause::WaitingFull],
            Self::BacklogFull
            | Self::MessageExpired
            | Self::NoLocal
            | Self::NoSubscribers
            | Self::Qos0Offline => &[],
        }
    }
}

/// Dropped messages by reason
#[derive(Serialize, ToSchema)]
pub(crate) struct Drops {
    data: Vec<DropCount>,
    /// Acknowledged messages only, including those of streams, queues and bridges
    discarded: Vec<DiscardCount>,
}

/// The acknowledged messages that were removed without delivery for one reason
#[derive(Serialize, ToSchema)]
struct DiscardCount {
    /// One of the discard reasons in the guide's page on guarantees
    reason: &'static str,
    description: &'static str,
    /// Whether nobody asked for the removal, so that it raises the alarm `messages_dropped`
    loss: bool,
    /// Since the start of each node
    count: u64,
    /// At most five of the clients, streams, queues or actions that held such messages
    holders: Vec<String>,
}

/// The drops for one reason
#[derive(Serialize, ToSchema)]
struct DropCount {
    reason: DropReason,
    /// Since the start of each node
    count: u64,
    /// For `no_subscribers`: the part of `count` that a rule passed to an action or republished
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_by_rules: Option<u64>,
    /// At most five, the newest first. None is a message that a rule consumed
    examples: Vec<DropExample>,
}

/// Recent drops for one client and topic
#[derive(Serialize, ToSchema)]
struct DropExample {
    node: String,
    /// A sample lacks it if the client belongs to an isolated tenant, or is on another shard than the drop
    #[serde(skip_serializing_if = "Option::is_none")]
    clientid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<Box<str>>,
    /// Number of occurrences
    times: u64,
    last_at: String,
    /// Whether it is a single drop, sampled at most once per second and shard
    sampled: bool,
}

declare!(list_drops: access = Viewer, scope = Monitoring, cluster = Gather(Drops));
/// Count dropped messages by reason, with recent examples
#[utoipa::path(get, path = "/drops", tag = "Figures", responses((status = 200, body = Drops)))]
pub(crate) async fn list_drops(broker: BrokerHandle) -> Result<Json<Drops>, Problem> {
    let mut recent: Vec<(Option<ClientId>, Diagnostic)> = Vec::new();
    let mut samples = Vec::new();
    for shard in broker.shards() {
        let Some(AdminReply::Drops(found, more)) =
            broker.query_shard(shard, AdminQuery::Drops).await
        else {
            return Err(Problem::shard_timeout());
        };
        recent.extend(found);
        samples.extend(more);
    }
    samples.sort_by_key(|sample| Reverse(sample.at));
    recent.sort_by_key(|(_, diagnostic)| Reverse(diagnostic.last));
    let snapshot = broker.snapshot().await;
    if snapshot.shards.iter().any(Option::is_none) {
        return Err(Problem::shard_timeout());
    }
    let node = broker.node().name;
    let mut data = Vec::new();
    let counters = snapshot.counters();
    for (reason, count) in counts(&counters) {
        let own = samples
            .iter()
            .filter(|it| reason == DropReason::from(it.reason));
        let own = own.map(|it| DropExample {
            node: node.clone(),
            clientid: it.client.as_ref().map(|id| id.as_str().to_owned()),
            topic: Some(it.topic.clone()),
            times: 1,
            last_at: time::text(it.at),
            sampled: true,
        });
        let examples = recent
            .iter()
            .filter(|(_, it)| reason.causes().contains(&it.cause))
            .map(|(client, it)| DropExample {
                node: node.clone(),
                clientid: client.as_ref().map(|id| id.as_str().to_owned()),
                topic: it.topic.clone(),
                times: it.times,
                last_at: time::text(it.last),
                sampled: false,
            })
            .chain(own)
            .take(DROP_EXAMPLES_MAX)
            .collect();
        data.push(DropCount {
            reason,
            count,
            consumed_by_rules: (reason == DropReason::NoSubscribers)
                .then_some(counters.messages_consumed_by_rules),
            examples,
        });
    }
    let discarded = discarded(&snapshot);
    Ok(Json(Drops { data, discarded }))
}

/// The reasons that have occurred, with the latest holder of each shard and of the control plane.
fn discarded(snapshot: &Snapshot) -> Vec<DiscardCount> {
    let shards = snapshot
        .latest_reports()
        .map(|(_, it)| &it.counters.discards);
    let parts: Vec<_> = shards
        .chain([&snapshot.discards])
        .flat_map(Discards::iter)
        .collect();
    let total = snapshot.counters().discards;
    let rows = total.iter().map(|(reason, count, _)| {
        let own = parts
            .iter()
            .filter(|(other, _, holder)| *other == reason && !holder.is_empty());
        let holders: BTreeSet<_> = own.map(|&(.., holder)| holder.to_owned()).collect();
        DiscardCount {
            reason: reason.name(),
            description: reason.about(),
            loss: reason.is_loss(),
            count,
            holders: holders.into_iter().take(DROP_EXAMPLES_MAX).collect(),
        }
    });
    rows.collect()
}

/// The four parts of `messages.dropped`, then those of `delivery.dropped`.
fn counts(all: &Counters) -> [(DropReason, u64); 12] {
    let accepted = all.messages_dropped_no_subscribers
        + all.messages_dropped_expired
        + all.messages_dropped_backlog_full;
    let refused = all.messages_dropped.saturating_sub(accepted);
    [
        (
            DropReason::NoSubscribers,
            all.messages_dropped_no_subscribers
                .saturating_sub(all.messages_retained_unmatched),
        ),
        (DropReason::MessageExpired, all.messages_dropped_expired),
        (DropReason::BacklogFull, all.messages_dropped_backlog_full),
        (DropReason::Refused, refused),
        (DropReason::QueueFull, all.delivery_dropped_queue_full),
        (DropReason::WaitingFull, all.delivery_dropped_waiting_full),
        (DropReason::Expired, all.delivery_dropped_expired),
        (DropReason::TooLarge, all.delivery_dropped_too_large),
        (DropReason::SessionEnded, all.delivery_dropped_session_ended),
        (DropReason::Revoked, all.delivery_dropped_revoked),
        (DropReason::Qos0Offline, all.delivery_dropped_qos0_msg),
        (DropReason::NoLocal, all.delivery_dropped_no_local),
    ]
}
