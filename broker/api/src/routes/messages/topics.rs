//! `/topics`: the topic filters that have subscribers.

use std::collections::BTreeSet;

use axum::Json;
use broker_control::BrokerHandle;
use serde::{Deserialize, Serialize};
use shard_engine::{AdminQuery, AdminReply, PageRequest};
use utoipa::{IntoParams, ToSchema};
use wire_message::ShardId;

use crate::request::{Cursor, PageMeta, PageSpec, Parameters, PathParams, Problem};

/// Filters of all shards that are read to count the distinct ones. With more, only the last page has a count.
const COUNTED_MAX: u64 = 20_000;

/// Pagination parameters and the topic filter.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct TopicsQuery {
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Page number, from 1. Slower than `cursor` for high numbers
    #[param(minimum = 1)]
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000, default = 100)]
    limit: Option<usize>,
    /// Exact topic filter, as it appears in responses
    topic: Option<String>,
}

/// A subscribed topic filter
#[derive(Serialize, ToSchema)]
pub(crate) struct Topic {
    /// The filter, with `$share/<group>/` if it is shared, and with the listener's mount point
    topic: Box<str>,
    /// The node that has subscribers
    node: String,
}

/// A page of topic filters
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicsPage {
    data: Vec<Topic>,
    meta: PageMeta,
}

declare!(list_topics: access = Viewer, scope = Connections, cluster = ByQuery(|query| if query.get("topic").is_some() { Local } else { Pages { has_cursor: true } }));
/// List distinct subscribed topic filters
///
/// There is one row for each node that has subscribers to a filter.
#[utoipa::path(get, path = "/topics", tag = "Subscriptions", params(TopicsQuery), responses((status = 200, body = TopicsPage)))]
pub(crate) async fn list_topics(
    broker: BrokerHandle,
    Parameters(query): Parameters<TopicsQuery>,
) -> Result<Json<TopicsPage>, Problem> {
    let paging = PageSpec::new(query.cursor.as_deref(), query.page, query.limit)?;
    if let Some(topic) = query.topic {
        let (data, mut meta) = (find(&broker, &topic).await?, paging.meta(None));
        meta.count = Some(data.len() as u64);
        return Ok(Json(TopicsPage { data, meta }));
    }
    let (topics, mut meta) = read(&broker, paging).await?;
    meta.count = paging.count_if_last(topics.len(), &meta);
    if meta.count.is_none()
        && paging.page.is_some()
        && broker.snapshot().await.gauges().topics <= COUNTED_MAX
    {
        meta.count = Some(read(&broker, PageSpec::everything()).await?.0.len() as u64);
    }
    let node = broker.node().name;
    let topic = |topic| Topic {
        topic,
        node: node.clone(),
    };
    Ok(Json(TopicsPage {
        data: topics.into_iter().map(topic).collect(),
        meta,
    }))
}

declare!(show_topic: access = Viewer, scope = Connections, cluster = Local);
/// Show the nodes that have subscribers to a topic filter
#[utoipa::path(get, path = "/topics/{topic}", tag = "Subscriptions", params(("topic" = String, Path,)), responses((status = 200, body = [Topic])))]
pub(crate) async fn show_topic(
    broker: BrokerHandle,
    PathParams(topic): PathParams,
) -> Result<Json<Vec<Topic>>, Problem> {
    let found = find(&broker, &topic).await?;
    if found.is_empty() {
        let message = "this topic filter has no subscribers";
        return Err(Problem::not_found(message));
    }
    Ok(Json(found))
}

/// One row for each node with subscribers to a topic filter, the local node first.
async fn find(broker: &BrokerHandle, topic: &str) -> Result<Vec<Topic>, Problem> {
    let (mut is_local, mut remote) = (false, BTreeSet::new());
    let cluster = broker.cluster();
    for shard in broker.shards() {
        let flags = has_subscribers(broker, shard, vec![topic.into()]).await?;
        is_local |= flags.contains(&true);
        if cluster.is_some() {
            let found = broker
                .query_shard(shard, AdminQuery::RemoteInterest(topic.into()))
                .await;
            let Some(AdminReply::RemoteInterest(nodes)) = found else {
                return Err(Problem::shard_timeout());
            };
            remote.extend(nodes.iter().map(|node| usize::from(node.0)));
        }
    }
    let local = is_local.then(|| broker.node().name);
    // A node's number is its index in the member list.
    let members = cluster.map_or_default(|cluster| cluster.members);
    let remote = remote.into_iter().filter_map(|number| members.get(number));
    let nodes = local
        .into_iter()
        .chain(remote.map(|node| node.name.to_string()));
    let row = |node| Topic {
        topic: topic.into(),
        node,
    };
    Ok(nodes.map(row).collect())
}

async fn has_subscribers(
    broker: &BrokerHandle,
    shard: ShardId,
    topics: Vec<Box<str>>,
) -> Result<Vec<bool>, Problem> {
    let found = broker
        .query_shard(shard, AdminQuery::HasInterest(topics))
        .await;
    let Some(AdminReply::HasInterest(flags)) = found else {
        return Err(Problem::shard_timeout());
    };
    Ok(flags)
}

/// Reads a page of topic filters. A filter on several shards is listed only for the first.
async fn read(
    broker: &BrokerHandle,
    paging: PageSpec,
) -> Result<(Vec<Box<str>>, PageMeta), Problem> {
    let (mut rows, mut skip) = (Vec::new(), paging.skip as usize);
    // A forged cursor may name a shard that does not exist.
    let exists = |from: &Cursor| broker.shards().any(|shard| shard == from.shard);
    let mut position = Some(paging.from).filter(exists);
    while let Some(Cursor { shard, cursor }) = position.filter(|_| rows.len() < paging.limit) {
        let request = PageRequest {
            from: cursor,
            skip: 0,
            rows_max: skip.saturating_add(paging.limit - rows.len()),
            filter: (),
        };
        let found = broker.query_shard(shard, AdminQuery::Topics(request)).await;
        let Some(AdminReply::Topics(page)) = found else {
            return Err(Problem::shard_timeout());
        };
        let mut new = page.rows;
        for before in broker.shards().take_while(|before| *before < shard) {
            if new.is_empty() {
                break;
            }
            let mut known = has_subscribers(broker, before, new.clone())
                .await?
                .into_iter();
            new.retain(|_| !known.next().unwrap_or_default());
        }
        let skipped = skip.min(new.len());
        skip -= skipped;
        rows.extend(new.into_iter().skip(skipped));
        position = match page.next {
            Some(cursor) => Some(Cursor { shard, cursor }),
            None => broker.shards().find(|next| *next > shard).map(Cursor::of),
        };
    }
    Ok((rows, paging.meta(position)))
}
