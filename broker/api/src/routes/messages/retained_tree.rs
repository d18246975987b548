//! The topic tree of retained messages, one level at a time.

use core::time::Duration;
use std::collections::BTreeMap;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};
use wire_message::TopicFilter;

use super::retained::read_batch;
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

/// List one level of the retained topic tree, with counts
///
/// Scans all retained topics below `prefix`, for up to five seconds.
#[utoipa::path(get, path = "/mqtt/retainer/tree", tag = "Retained messages", params(TreeQuery), responses((status = 200, body = RetainedTree)))]
pub(crate) async fn list_retained_levels(
    broker: BrokerHandle,
    Parameters(query): Parameters<TreeQuery>,
) -> Result<Json<RetainedTree>, Problem> {
    let limit = PageSpec::<Cursor>::new(None, None, query.limit)?.limit;
    let prefix = query.prefix.as_deref().unwrap_or_default();
    let filter = filter_below(prefix)?;
    let search = query.search.as_deref().unwrap_or_default().to_lowercase();
    let deadline = Instant::now() + SCAN_TIME_MAX;
    let (mut tree, mut levels) = (RetainedTree::default(), BTreeMap::new());
    for shard in broker.shards() {
        let mut after = None;
        while !tree.partial {
            let batch = read_batch(&broker, shard, filter.clone(), after).await?;
            for row in &batch.rows {
                let topic = row.message.topic();
                if let Some(rest) = topic.as_str().strip_prefix(prefix)
                    && (search.is_empty() || topic.as_str().to_lowercase().contains(&search))
                {
                    tree.count += 1;
                    count(&mut levels, rest, query.cursor.as_deref(), limit + 1);
                }
            }
            after = batch.next;
            if after.is_none() {
                break;
            }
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

/// Counts a topic under its first level. Only the `capacity` lowest names after `cursor` are kept, so an evicted one never returns.
fn count(
    levels: &mut BTreeMap<String, RetainedLevel>,
    topic: &str,
    cursor: Option<&str>,
    capacity: usize,
) {
    let name = topic.split('/').next().unwrap_or_default();
    if cursor.is_some_and(|cursor| name <= cursor) {
        return;
    }
    let new = || RetainedLevel {
        name: name.to_owned(),
        count: 0,
        retained: false,
    };
    let level = levels.entry(name.to_owned()).or_insert_with(new);
    level.count += 1;
    level.retained |= name == topic;
    if levels.len() > capacity {
        levels.pop_last();
    }
}
