//! Pagination across a cluster: the nodes' lists are concatenated in the order of their IDs.
//!
//! A cursor is `<node ID>.<that node's cursor>`, so any node can continue from it, and it survives membership changes.

use axum::Json;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::call::{Call, Query, Target};
use crate::request::{Cursor, PageSpec, Problem};

/// A page of one node.
#[derive(Debug, Default)]
struct NodePage {
    rows: Vec<Value>,
    has_more: bool,
    cursor: Option<String>,
    count: Option<usize>,
}

/// Where a page begins on one node.
enum Start<'a> {
    Cursor(&'a str),
    Page(usize),
}

/// The lists of several nodes, indexed in node order.
trait Lists: Sync {
    /// Reads a page of one node's list; `None` if the node has failed.
    fn read(
        &self,
        node: usize,
        start: Start<'_>,
        limit: usize,
    ) -> impl Future<Output = Option<NodePage>> + Send;
}

struct Nodes<'a> {
    call: &'a Call,
    targets: Vec<&'a Target>,
    /// The request's filters.
    query: Query,
}

impl Lists for Nodes<'_> {
    async fn read(&self, node: usize, start: Start<'_>, limit: usize) -> Option<NodePage> {
        let query = self.query.clone().with("limit", limit);
        let query = match start {
            Start::Cursor(cursor) => query.with("cursor", cursor),
            Start::Page(page) => query.with("page", page),
        };
        let answer = self.call.fetch(self.targets[node], &query).await?;
        if !answer.status.is_success() {
            self.targets[node].fail(answer.reason());
            return None;
        }
        Some(parse_page(answer.json))
    }
}

fn parse_page(mut page: Value) -> NodePage {
    let rows = page
        .get_mut("data")
        .and_then(Value::as_array_mut)
        .map(core::mem::take);
    let meta = &page["meta"];
    NodePage {
        rows: rows.unwrap_or_default(),
        has_more: meta["hasnext"] == true,
        cursor: meta["cursor"].as_str().map(str::to_owned),
        count: meta["count"]
            .as_u64()
            .and_then(|count| count.try_into().ok()),
    }
}

/// The page that `call` asks for.
pub(super) async fn gather(call: &Call, has_cursor: bool) -> Result<Response, Problem> {
    let mut query = call.query.clone();
    let cursor = has_cursor.then(|| query.take("cursor")).flatten();
    let (page, limit) = (
        take_number(&mut query, "page")?,
        take_number(&mut query, "limit")?,
    );
    let paging = PageSpec::<Cursor>::new(None, page, limit)?;
    let own = &call.targets[0];
    // A cursor without a node ID refers to the local node.
    let (key, inner) = cursor.as_deref().map_or(("", ""), |cursor| {
        cursor.split_once('.').unwrap_or((&own.key, cursor))
    });
    if cursor.is_some() && page.is_some()
        || !inner
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    {
        return Err(Problem::bad_request(
            "`cursor` is invalid, or is combined with `page`",
        ));
    }
    let mut targets: Vec<_> = call.targets.iter().collect();
    targets.sort_by_key(|target| &target.key);
    let probe = query.clone().with("limit", 1);
    let answers = join_all(targets.iter().map(|target| call.fetch(target, &probe))).await;
    let mut probes = Vec::new();
    for (target, answer) in targets.iter().zip(answers) {
        probes.push(match answer {
            Some(answer) if answer.status.is_success() => parse_page(answer.json),
            Some(answer) if target.key == own.key => return Ok(answer.into_response()),
            failed => {
                failed.inspect(|answer| target.fail(answer.reason()));
                NodePage {
                    count: Some(0),
                    ..NodePage::default()
                }
            }
        });
    }
    let first = targets.partition_point(|target| *target.key < *key);
    let inner = Some(inner)
        .filter(|inner| !inner.is_empty() && targets.get(first).is_some_and(|it| it.key == key));
    let nodes = Nodes {
        call,
        targets,
        query,
    };
    let (rows, next) = fill(
        &nodes,
        &probes,
        (first, inner, paging.skip as usize),
        paging.limit,
    )
    .await;
    let mut meta = json!({"limit": paging.limit, "hasnext": next.is_some()});
    let next = next
        .filter(|_| has_cursor)
        .and_then(|(node, inner)| Some(format!("{}.{}", nodes.targets[node].key, inner?)));
    let count: Option<usize> = probes.iter().map(|part| part.count).sum();
    for (name, value) in [
        ("page", json!(paging.page.filter(|_| cursor.is_none()))),
        ("cursor", json!(next)),
        ("count", json!(count)),
    ] {
        if !value.is_null() {
            meta[name] = value;
        }
    }
    Ok(Json(json!({"data": rows, "meta": meta})).into_response())
}

fn take_number<T: core::str::FromStr>(query: &mut Query, name: &str) -> Result<Option<T>, Problem> {
    let number = query.take(name).map(|text| text.parse()).transpose();
    number.map_err(|_| {
        Problem::bad_request(format!("`{name}` is not an integer in the allowed range"))
    })
}

/// Reads `limit` rows, starting `skip` rows after a node's cursor. `probes` holds each node's first row.
///
/// If more rows may follow, it also returns the node that has the next one, with its cursor if that is known.
async fn fill(
    lists: &impl Lists,
    probes: &[NodePage],
    (first, mut cursor, mut skip): (usize, Option<&str>, usize),
    limit: usize,
) -> (Vec<Value>, Option<(usize, Option<String>)>) {
    let mut rows = Vec::new();
    for (node, probe) in probes.iter().enumerate().skip(first) {
        let (cursor, remaining) = (cursor.take(), limit - rows.len());
        if probe.rows.is_empty() && !probe.has_more {
            continue;
        }
        if remaining == 0 {
            return (rows, Some((node, Some(String::new()))));
        }
        let part = match (cursor, probe.count) {
            (Some(cursor), _) => lists.read(node, Start::Cursor(cursor), remaining).await,
            (None, Some(count)) if count <= skip => {
                skip -= count;
                continue;
            }
            (None, _) => window(lists, node, &mut skip, remaining).await,
        };
        let part = part.unwrap_or_default();
        rows.extend(part.rows);
        if part.has_more {
            return (rows, Some((node, part.cursor)));
        }
    }
    (rows, None)
}

/// Reads `size` rows of a node at offset `skip`, from the one or two pages that contain them. Subtracts the skipped rows from
/// `skip`.
async fn window(
    lists: &impl Lists,
    node: usize,
    skip: &mut usize,
    size: usize,
) -> Option<NodePage> {
    let (before, offset) = (*skip / size, *skip % size);
    let mut part = lists.read(node, Start::Page(before + 1), size).await?;
    if part.rows.is_empty() && before > 0 {
        // The list ends earlier, and filters leave it without a count. Bisect for its last page.
        let (mut filled, mut empty, mut count) = (0, before + 1, 0);
        while filled + 1 < empty {
            let page = filled.midpoint(empty);
            match lists.read(node, Start::Page(page), size).await?.rows.len() {
                0 => empty = page,
                rows => (filled, count) = (page, (page - 1) * size + rows),
            }
        }
        *skip -= count;
        return None;
    }
    let skipped = offset.min(part.rows.len());
    *skip = offset - skipped;
    part.rows.drain(..skipped);
    if offset > 0 && part.has_more {
        let next = lists.read(node, Start::Page(before + 2), size).await?;
        (part.has_more, part.cursor) = (next.has_more || next.rows.len() > offset, None);
        part.rows.extend(next.rows.into_iter().take(offset));
    }
    Some(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Row counts per node, and whether totals are reported. Rows are numbered consecutively. As with shards, a full page reports
    /// more rows.
    struct Fake(Vec<usize>, bool);

    impl Lists for Fake {
        async fn read(&self, node: usize, start: Start<'_>, limit: usize) -> Option<NodePage> {
            let from = match start {
                Start::Cursor(cursor) => cursor.parse().unwrap(),
                Start::Page(page) => (page - 1) * limit,
            };
            let base: usize = self.0[..node].iter().sum();
            let rows: Vec<_> = (from..self.0[node])
                .take(limit)
                .map(|row| json!(base + row))
                .collect();
            Some(NodePage {
                has_more: rows.len() == limit,
                cursor: (rows.len() == limit).then(|| (from + limit).to_string()),
                count: self.1.then_some(self.0[node]),
                rows,
            })
        }
    }

    #[tokio::test]
    async fn every_row_is_on_one_page_by_number_and_by_cursor() {
        let layouts = [vec![0, 0], vec![7, 0, 1, 12], vec![6, 6, 6], vec![1, 1, 30]];
        for (counts, has_count, limit) in layouts
            .iter()
            .flat_map(|counts| (2..16).map(move |case| (counts, case % 2 == 0, case / 2)))
        {
            let (lists, all) = (
                Fake(counts.clone(), has_count),
                (0..counts.iter().sum()).map(|row: usize| json!(row)),
            );
            let probes =
                join_all((0..counts.len()).map(|node| lists.read(node, Start::Page(1), 1))).await;
            let probes: Vec<_> = probes.into_iter().flatten().collect();
            for skip in (0..40).step_by(limit) {
                let (rows, next) = fill(&lists, &probes, (0, None, skip), limit).await;
                assert_eq!(
                    rows,
                    all.clone().skip(skip).take(limit).collect::<Vec<_>>(),
                    "{counts:?} {limit} {skip}"
                );
                assert!(
                    next.is_some() || skip + limit >= all.len(),
                    "{counts:?} {limit} {skip}"
                );
            }
            let (mut rows, mut next) = (Vec::new(), Some((0, Some(String::new()))));
            while let Some((node, cursor)) = next {
                let cursor = cursor.unwrap();
                let page;
                (page, next) = fill(
                    &lists,
                    &probes,
                    (node, Some(&*cursor).filter(|it| !it.is_empty()), 0),
                    limit,
                )
                .await;
                rows.extend(page);
            }
            assert_eq!(rows, all.collect::<Vec<_>>());
        }
    }
}
