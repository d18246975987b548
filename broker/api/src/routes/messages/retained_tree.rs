//! The topic tree of retained messages, one level at a time.

use core::time::Duration;
use std::collections::BTreeMap;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, RetainedPage};
use shard_topics::{Branch, BranchQuery, Branches, RetainedCursor};
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};
use wire_message::{ShardId, TopicFilter};

use super::retained::read_batch;
use crate::auth::Namespace;
use crate::request::{Cursor, PageSpec, Parameters, Problem};

/// Time limit of a scan. Full: the response is marked as partial.
const SCAN_TIME_MAX: Duration = Duration::from_secs(5);

/// Selects a level of the tree.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct TreeQuery {
    /// The levels above, each followed by `/`; empty for the root
    prefix: Option<String>,
    /// Only topics that contain this text, ignoring case
    search: Option<String>,
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
}

/// A branch of the retained topic tree
#[derive(Serialize, ToSchema)]
pub(crate) struct RetainedLevel {
    /// The topic level after `prefix`; may be empty
    name: String,
    /// Retained messages on this topic and below it
    count: u64,
    /// Whether this topic itself has one
    retained: bool,
}

/// A page of the branches below a prefix
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct RetainedTree {
    /// Sorted by name
    data: Vec<RetainedLevel>,
    /// Retained messages below the prefix, on all pages
    count: u64,
    /// Cursor of the next page; missing on the last
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
    /// Whether the scan reached its time limit, so that branches may be missing and counts too low
    partial: bool,
}

declare!(list_retained_levels: access = Viewer, scope = Connections, cluster = Local, admits_tenants = true);
/// List one level of the retained topic tree, with counts
///
/// With `search`, it reads all retained topics below `prefix`, for up to five seconds.
#[utoipa::path(get, path = "/mqtt/retainer/tree", tag = "Retained messages", params(TreeQuery), responses((status = 200, body = RetainedTree)))]
pub(crate) async fn list_retained_levels(
    broker: BrokerHandle,
    namespace: Namespace,
    Parameters(query): Parameters<TreeQuery>,
) -> Result<Json<RetainedTree>, Problem> {
    let limit = PageSpec::<Cursor>::new(None, None, query.limit)?.limit;
    let prefix = [
        namespace.mount(),
        query.prefix.as_deref().unwrap_or_default(),
    ]
    .concat();
    let prefix = prefix.as_str();
    let filter = filter_below(prefix)?;
    let search = query.search.as_deref().unwrap_or_default().to_lowercase();
    let deadline = Instant::now() + SCAN_TIME_MAX;
    let (mut tree, mut levels) = (RetainedTree::default(), BTreeMap::new());
    let mut add = |branch| count(&mut levels, branch, query.cursor.as_deref(), limit + 1);
    let mut step = BranchQuery {
        prefix: prefix.to_owned(),
        first: query.cursor.clone().unwrap_or_default(),
        ..BranchQuery::default()
    };
    for shard in broker.shards() {
        step.from.clear();
        while !tree.partial {
            let found = if search.is_empty() {
                count_branches(&broker, shard, &step).await?
            } else {
                let after = (!step.from.is_empty()).then(|| RetainedCursor::at(&step.from));
                let batch = read_batch(&broker, shard, filter.clone(), after).await?;
                search_batch(&batch, (namespace.mount(), prefix), &search)
            };
            tree.count += found.count;
            for branch in found.listed {
                step.last = add(branch).or(step.last);
            }
            let Some(next) = found.next else { break };
            step.from = next;
            tree.partial = Instant::now() >= deadline;
        }
    }
    let has_more = levels.len() > limit;
    tree.data = levels.into_values().take(limit).collect();
    let last = tree.data.last().filter(|_| has_more);
    tree.cursor = last.map(|level| level.name.clone());
    Ok(Json(tree))
}

fn filter_below(prefix: &str) -> Result<TopicFilter, Problem> {
    let text = format!("{prefix}#");
    match TopicFilter::try_from(text.as_str()) {
        Ok(filter) if !prefix.contains('+') => Ok(filter),
        Ok(_) | Err(_) => Err(Problem::bad_request(
            "`prefix` must end in `/` and have no wildcards",
        )),
    }
}

async fn count_branches(
    broker: &BrokerHandle,
    shard: ShardId,
    step: &BranchQuery,
) -> Result<Branches, Problem> {
    let query = AdminQuery::Branches(Box::new(step.clone()));
    match broker.query_shard(shard, query).await {
        Some(AdminReply::Branches(found)) => Ok(found),
        Some(_) | None => Err(Problem::shard_timeout()),
    }
}

/// The topics of a batch that contain `search`, which is in lower case, after `mount`.
fn search_batch(batch: &RetainedPage, (mount, prefix): (&str, &str), search: &str) -> Branches {
    let topics = batch.rows.iter().map(|row| row.message.topic().as_str());
    let matching = topics.filter(|topic| {
        topic
            .strip_prefix(mount)
            .is_some_and(|own| own.to_lowercase().contains(search))
    });
    let listed: Vec<_> = matching
        .filter_map(|topic| topic.strip_prefix(prefix))
        .map(|rest| Branch {
            name: rest.split('/').next().unwrap_or_default().to_owned(),
            count: 1,
            is_leaf: !rest.contains('/'),
        })
        .collect();
    Branches {
        count: listed.len() as u64,
        listed,
        next: batch.next.as_ref().map(|it| it.start().into()),
    }
}

/// Adds a branch. Only the `capacity` lowest names after `cursor` are kept, so an evicted one never returns.
///
/// Returns the highest name that is kept if one was evicted.
fn count(
    levels: &mut BTreeMap<String, RetainedLevel>,
    branch: Branch,
    cursor: Option<&str>,
    capacity: usize,
) -> Option<String> {
    if cursor.is_some_and(|cursor| *branch.name <= *cursor) {
        return None;
    }
    let level = levels
        .entry(branch.name)
        .or_insert_with_key(|name| RetainedLevel {
            name: name.clone(),
            count: 0,
            retained: false,
        });
    level.count += branch.count;
    level.retained |= branch.is_leaf;
    if levels.len() <= capacity {
        return None;
    }
    levels.pop_last();
    levels.keys().next_back().cloned()
}
