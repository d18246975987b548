//! Message counters for selected topic filters.

use core::array::from_fn;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use axum::http::StatusCode;
use axum::{Extension, Json};
use broker_control::{BrokerHandle, write_private};
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, TopicCounts};
use store_model::UnixMillis;
use tokio::sync::{Mutex, MutexGuard};
use tracing::warn;
use utoipa::ToSchema;
use wire_message::TopicFilter;

use super::traces::filter;
use crate::request::{AuditNames, Audited, Body, ErrorCode, PathParams, Problem, time};

/// Maximum number of filters, since every message is matched against all of them. Full: the next is rejected.
const TOPICS_MAX: usize = 64;

/// The file that persists the filters, one per line.
const FILE: &str = "counted-topics";

/// A topic filter to collect metrics for
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CountedTopic {
    /// Including the listener's mount point
    topic: String,
}

impl Audited for CountedTopic {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&self.topic);
    }
}

/// An action on topic metrics
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CountsChange {
    /// `reset`: set the counters to zero
    action: String,
    /// The topic filter; missing: all
    topic: Option<String>,
}

impl Audited for CountsChange {
    fn audit(&self, names: &mut AuditNames) {
        names.add(self.topic.as_deref().unwrap_or("#"));
    }
}

/// The message counters of a topic filter
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicMetrics {
    topic: String,
    /// When counting started, or the broker's start time if that is later
    create_time: String,
    /// Time of the last reset, if any
    #[serde(skip_serializing_if = "Option::is_none")]
    reset_time: Option<String>,
    /// `messages.in.count` from clients, `messages.out.count` to clients, and both per QoS, such as `messages.qos0.in.count`
    metrics: BTreeMap<String, u64>,
}

/// When counting for a filter started or was reset.
#[derive(Clone, Copy, Debug)]
struct Baseline {
    created: UnixMillis,
    reset: Option<UnixMillis>,
    /// The counts at that time.
    before: TopicCounts,
}

/// The filters that have topic metrics. Clones share their state.
#[derive(Clone)]
pub(crate) struct TopicCounter(Arc<Inner>);

struct Inner {
    broker: BrokerHandle,
    file: Option<PathBuf>,
    all: Mutex<BTreeMap<TopicFilter, Baseline>>,
}

impl TopicCounter {
    /// Loads the persisted filters, and resumes counting on the current runtime.
    pub(crate) fn open(broker: BrokerHandle, folder: Option<&Path>) -> Self {
        let file = folder.map(|folder| folder.join(FILE));
        let text = file.as_deref().map_or_default(read);
        let filters = text.lines().filter_map(|line| filter(line).ok());
        let baseline = Baseline {
            created: time::now(),
            reset: None,
            before: TopicCounts::default(),
        };
        let all: BTreeMap<_, _> = filters
            .take(TOPICS_MAX)
            .map(|filter| (filter, baseline))
            .collect();
        let filters = all.keys().cloned().collect();
        let counter = Self(Arc::new(Inner {
            broker: broker.clone(),
            file,
            all: Mutex::new(all),
        }));
        tokio::spawn(async move { broker.count_topics(filters).await });
        counter
    }

    /// Sends the filters to the shards, and persists them.
    async fn apply(&self, all: MutexGuard<'_, BTreeMap<TopicFilter, Baseline>>) {
        let filters: Vec<_> = all.keys().cloned().collect();
        let lines: Vec<_> = filters
            .iter()
            .map(|filter| format!("{}\n", filter.as_str()))
            .collect();
        self.0.broker.count_topics(filters).await;
        let Some(file) = self.0.file.clone() else {
            return;
        };
        let written =
            tokio::task::spawn_blocking(move || write_private(&file, lines.concat().as_bytes()));
        if let Err(error) = written.await.map_err(io::Error::other).flatten() {
            warn!(code = "topic_metrics_not_written", %error, "Could not save the topic filters of topic metrics; they will be lost at restart");
        }
    }

    /// The counts since the broker started, summed over all shards.
    async fn counts(&self) -> Result<BTreeMap<TopicFilter, TopicCounts>, Problem> {
        let mut sums = BTreeMap::<_, TopicCounts>::new();
        for shard in self.0.broker.shards() {
            let found = self
                .0
                .broker
                .query_shard(shard, AdminQuery::TopicCounts)
                .await;
            let Some(AdminReply::TopicCounts(counts)) = found else {
                return Err(Problem::shard_timeout());
            };
            for (filter, more) in counts {
                let sum = sums.entry(filter).or_default();
                sum.received = from_fn(|qos| sum.received[qos] + more.received[qos]);
                sum.sent = from_fn(|qos| sum.sent[qos] + more.sent[qos]);
            }
        }
        Ok(sums)
    }

    async fn list(&self) -> Result<Vec<TopicMetrics>, Problem> {
        let counts = self.counts().await?;
        let all = self.0.all.lock().await;
        let view = |(filter, baseline): (&TopicFilter, &Baseline)| {
            let now = counts.get(filter).copied().unwrap_or_default();
            TopicMetrics {
                topic: filter.as_str().to_owned(),
                create_time: time::text(baseline.created),
                reset_time: baseline.reset.map(time::text),
                metrics: metrics(&baseline.before, &now),
            }
        };
        Ok(all.iter().map(view).collect())
    }
}

/// Reads the persisted filters. If that fails, nothing is counted until they are added again.
fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            let file = file.display();
            warn!(code = "topic_metrics_unreadable", %file, %error, "Could not read the topic filters of topic metrics");
        }
        String::new()
    })
}

/// The differences between two counts, by metric name.
fn metrics(before: &TopicCounts, now: &TopicCounts) -> BTreeMap<String, u64> {
    let directions = [
        ("in", before.received, now.received),
        ("out", before.sent, now.sent),
    ];
    let mut metrics = BTreeMap::new();
    for (name, before, now) in directions {
        let counts: [u64; 3] = from_fn(|qos| now[qos].saturating_sub(before[qos]));
        metrics.insert(format!("messages.{name}.count"), counts.iter().sum());
        for (qos, count) in counts.into_iter().enumerate() {
            metrics.insert(format!("messages.qos{qos}.{name}.count"), count);
        }
    }
    metrics
}

fn missing() -> Problem {
    Problem::not_found("this topic filter has no topic metrics")
}

declare!(list_counts: access = Viewer, scope = Monitoring, cluster = Gather(Status));
/// List topic metrics
#[utoipa::path(get, path = "/mqtt/topic_metrics", tag = "Figures", responses((status = 200, body = [TopicMetrics])))]
pub(crate) async fn list_counts(
    Extension(counter): Extension<TopicCounter>,
) -> Result<Json<Vec<TopicMetrics>>, Problem> {
    counter.list().await.map(Json)
}

declare!(count_topic: access = Administrator, scope = Monitoring, cluster = Broadcast(First));
/// Start collecting metrics for a topic filter
///
/// At most 64 filters can be counted. While there are any, every message costs more CPU time.
#[utoipa::path(post, path = "/mqtt/topic_metrics", tag = "Figures", request_body = CountedTopic, responses((status = 204, description = "Created")))]
pub(crate) async fn count_topic(
    Extension(counter): Extension<TopicCounter>,
    Body(request): Body<CountedTopic>,
) -> Result<StatusCode, Problem> {
    let filter = filter(&request.topic)?;
    let mut all = counter.0.all.lock().await;
    if all.contains_key(&filter) {
        return Err(Problem::new(
            ErrorCode::AlreadyExists,
            "this topic filter is already counted",
        ));
    }
    if all.len() >= TOPICS_MAX {
        let message = format!("{TOPICS_MAX} topic filters are counted: delete one first");
        return Err(Problem::new(ErrorCode::ExceedLimit, message));
    }
    let baseline = Baseline {
        created: time::now(),
        reset: None,
        before: TopicCounts::default(),
    };
    all.insert(filter, baseline);
    counter.apply(all).await;
    Ok(StatusCode::NO_CONTENT)
}

declare!(reset_counts: access = Administrator, scope = Monitoring, cluster = Broadcast(First));
/// Reset topic metrics
#[utoipa::path(put, path = "/mqtt/topic_metrics", tag = "Figures", request_body = CountsChange, responses((status = 204, description = "Reset")))]
pub(crate) async fn reset_counts(
    Extension(counter): Extension<TopicCounter>,
    Body(request): Body<CountsChange>,
) -> Result<StatusCode, Problem> {
    if request.action != "reset" {
        return Err(Problem::bad_request("`action` must be `reset`"));
    }
    let one = request.topic.as_deref().map(filter).transpose()?;
    let counts = counter.counts().await?;
    let mut all = counter.0.all.lock().await;
    if one.as_ref().is_some_and(|one| !all.contains_key(one)) {
        return Err(missing());
    }
    let is_selected = |filter: &TopicFilter| one.as_ref().is_none_or(|one| one == filter);
    for (filter, baseline) in all.iter_mut().filter(|(filter, _)| is_selected(filter)) {
        baseline.reset = Some(time::now());
        baseline.before = counts.get(filter).copied().unwrap_or_default();
    }
    Ok(StatusCode::NO_CONTENT)
}

declare!(show_counts: access = Viewer, scope = Monitoring, cluster = Gather(Status));
/// Show the metrics of a topic filter
#[utoipa::path(get, path = "/mqtt/topic_metrics/{topic}", tag = "Figures", params(("topic" = String, Path,)), responses((status = 200, body = TopicMetrics)))]
pub(crate) async fn show_counts(
    Extension(counter): Extension<TopicCounter>,
    PathParams(topic): PathParams,
) -> Result<Json<TopicMetrics>, Problem> {
    let mut all = counter.list().await?.into_iter();
    all.find(|it| it.topic == topic)
        .map(Json)
        .ok_or_else(missing)
}

declare!(delete_topic_metrics: access = Administrator, scope = Monitoring, cluster = Broadcast(First));
/// Stop collecting metrics for a topic filter
#[utoipa::path(delete, path = "/mqtt/topic_metrics/{topic}", operation_id = "forget_topic", tag = "Figures", params(("topic" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn delete_topic_metrics(
    Extension(counter): Extension<TopicCounter>,
    PathParams(topic): PathParams,
) -> Result<StatusCode, Problem> {
    let filter = filter(&topic)?;
    let mut all = counter.0.all.lock().await;
    all.remove(&filter).ok_or_else(missing)?;
    counter.apply(all).await;
    Ok(StatusCode::NO_CONTENT)
}
