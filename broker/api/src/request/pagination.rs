//! Pagination of lists that are read shard by shard, in bounded batches.

mod by_name;

use core::fmt;
use core::str::FromStr;

use broker_control::BrokerHandle;
use serde::Serialize;
use shard_engine::{AdminQuery, AdminReply, ListCursor, ListPage, PageRequest};
use utoipa::ToSchema;
use wire_message::ShardId;

use super::error::Problem;

pub(crate) use by_name::{NamesQuery, page_by_name, rows_after, search_by_name};

/// Default page size.
const DEFAULT_LIMIT: usize = 100;

/// Maximum page size. A larger one is rejected.
const LIMIT_MAX: usize = 10_000;

/// Rows that [`gather_if`] fetches in one step.
const SCAN_ROWS: usize = 1000;

/// Queries to each shard that count the rows of a filtered list. If they do not reach the end, the page has no count.
const COUNT_QUERIES_MAX: usize = 64;

/// A position in a list that spans shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) shard: ShardId,
    pub(crate) cursor: ListCursor,
}

impl Cursor {
    /// The start of a shard's rows.
    pub(crate) fn of(shard: ShardId) -> Self {
        let cursor = ListCursor::default();
        Self { shard, cursor }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ListCursor {
            session,
            subscription,
        } = self.cursor;
        write!(f, "{}-{session}-{subscription}", self.shard.0)
    }
}

impl FromStr for Cursor {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let read = || {
            let mut fields = text.splitn(3, '-');
            Some(Self {
                shard: ShardId(fields.next()?.parse().ok()?),
                cursor: ListCursor {
                    session: fields.next()?.parse().ok()?,
                    subscription: fields.next()?.parse().ok()?,
                },
            })
        };
        read().ok_or_else(|| Problem::bad_request("`cursor` is invalid"))
    }
}

/// The start and size of a requested page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageSpec<C = Cursor> {
    pub(crate) from: C,
    pub(crate) skip: u32,
    pub(crate) limit: usize,
    pub(crate) page: Option<u32>,
}

impl PageSpec {
    /// The length of the whole list, if a page of `rows` rows shows where it ends.
    pub(crate) fn count_if_last(&self, rows: usize, meta: &PageMeta) -> Option<u64> {
        let is_last = self.page.is_some() && !meta.hasnext && (rows > 0 || self.skip == 0);
        is_last.then(|| u64::from(self.skip) + rows as u64)
    }

    /// The metadata of this page, in a list of `count` rows.
    pub(crate) fn counted(&self, count: usize) -> PageMeta {
        PageMeta {
            hasnext: (self.skip as usize).saturating_add(self.limit) < count,
            count: Some(count as u64),
            ..self.meta(None)
        }
    }

    /// A single page with all rows.
    pub(crate) fn everything() -> Self {
        Self {
            from: Cursor::default(),
            skip: 0,
            limit: usize::MAX,
            page: None,
        }
    }
}

impl<C: Default + FromStr<Err = Problem>> PageSpec<C> {
    /// Validates the pagination parameters of a request.
    pub(crate) fn new(
        cursor: Option<&str>,
        page: Option<u32>,
        limit: Option<usize>,
    ) -> Result<Self, Problem> {
        let limit = limit.unwrap_or(DEFAULT_LIMIT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            let message = format!("`limit` is not between 1 and {LIMIT_MAX}");
            return Err(Problem::bad_request(message));
        }
        if cursor.is_some() && page.is_some() {
            let message = "`page` and `cursor` can't be combined";
            return Err(Problem::bad_request(message));
        }
        let page = cursor.is_none().then(|| page.unwrap_or(1));
        let before = page.unwrap_or(1).checked_sub(1);
        let before = before.ok_or_else(|| Problem::bad_request("`page` must be at least 1"))?;
        Ok(Self {
            from: cursor.map_or(Ok(C::default()), str::parse)?,
            skip: before.saturating_mul(u32::try_from(limit).unwrap_or(u32::MAX)),
            limit,
            page,
        })
    }
}

impl<C: fmt::Display> PageSpec<C> {
    /// The page's metadata, given the cursor of the next page.
    pub(crate) fn meta(&self, next: Option<C>) -> PageMeta {
        PageMeta {
            page: self.page,
            limit: self.limit,
            hasnext: next.is_some(),
            cursor: next.map(|next| next.to_string()),
            count: None,
        }
    }
}

/// Paginates a list that is already in memory.
pub(crate) fn page_of<T>(
    all: Vec<T>,
    page: Option<u32>,
    limit: Option<usize>,
) -> Result<(Vec<T>, PageMeta), Problem> {
    let paging = PageSpec::<Cursor>::new(None, page, limit)?;
    let (count, skip) = (all.len(), paging.skip as usize);
    let rows: Vec<_> = all.into_iter().skip(skip).take(paging.limit).collect();
    Ok((rows, paging.counted(count)))
}

/// Pagination metadata.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct PageMeta {
    /// Page number; missing if the page was requested by `cursor`
    #[serde(skip_serializing_if = "Option::is_none")]
    page: Option<u32>,
    /// Maximum number of rows per page
    limit: usize,
    /// Whether there may be another page. The last page may be empty
    hasnext: bool,
    /// Cursor of the next page, which is faster than `page`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<String>,
    /// Total number of rows on all pages. May be missing if a filter is used, or if counting would take long
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) count: Option<u64>,
}

/// Reads a page from the shards. `to_query` builds the query for a batch, and `from_reply` extracts its rows.
pub(crate) async fn gather<F: Clone, T>(
    broker: &BrokerHandle,
    paging: PageSpec,
    filter: F,
    to_query: fn(PageRequest<F>) -> AdminQuery,
    from_reply: fn(AdminReply) -> Option<ListPage<T>>,
) -> Result<(Vec<T>, PageMeta), Problem> {
    let mut rows = Vec::new();
    let (mut skip, mut next) = (paging.skip, None);
    let shards = broker.shards().skip(paging.from.shard.index());
    'shards: for shard in shards {
        let mut position = Some(if shard == paging.from.shard {
            paging.from.cursor
        } else {
            ListCursor::default()
        });
        while let Some(from) = position {
            if rows.len() >= paging.limit {
                next = Some(Cursor {
                    shard,
                    cursor: from,
                });
                break 'shards;
            }
            let request = PageRequest {
                from,
                skip,
                rows_max: paging.limit - rows.len(),
                filter: filter.clone(),
            };
            let batch = broker
                .query_shard(shard, to_query(request))
                .await
                .and_then(from_reply);
            let batch = batch.ok_or_else(Problem::shard_timeout)?;
            rows.extend(batch.rows);
            skip = skip.saturating_sub(batch.skipped);
            position = batch.next;
        }
    }
    Ok((rows, paging.meta(next)))
}

/// Like [`gather`], and counts the matching rows if the page is requested by its number.
pub(crate) async fn gather_counted<F: Clone, T>(
    broker: &BrokerHandle,
    paging: PageSpec,
    filter: F,
    to_query: fn(PageRequest<F>) -> AdminQuery,
    from_reply: fn(AdminReply) -> Option<ListPage<T>>,
) -> Result<(Vec<T>, PageMeta), Problem> {
    let (rows, mut meta) = gather(broker, paging, filter.clone(), to_query, from_reply).await?;
    meta.count = paging.count_if_last(rows.len(), &meta);
    if meta.count.is_some() || paging.page.is_none() {
        return Ok((rows, meta));
    }
    let mut count = 0;
    for shard in broker.shards() {
        let mut next = Some(ListCursor::default());
        for _ in 0..COUNT_QUERIES_MAX {
            let Some(from) = next else { break };
            let query = to_query(PageRequest {
                from,
                skip: u32::MAX,
                rows_max: 1,
                filter: filter.clone(),
            });
            let batch = broker.query_shard(shard, query).await.and_then(from_reply);
            let batch = batch.ok_or_else(Problem::shard_timeout)?;
            (next, count) = (batch.next, count + u64::from(batch.skipped));
        }
        if next.is_some() {
            return Ok((rows, meta));
        }
    }
    meta.count = Some(count);
    Ok((rows, meta))
}

/// Gathers a page of the rows that `keep` accepts, for conditions that shards can't evaluate. Pages have no cursor.
pub(crate) async fn gather_if<F: Clone, T>(
    broker: &BrokerHandle,
    paging: PageSpec,
    (filter, keep): (F, impl Fn(&T) -> bool),
    to_query: fn(PageRequest<F>) -> AdminQuery,
    from_reply: fn(AdminReply) -> Option<ListPage<T>>,
) -> Result<(Vec<T>, PageMeta), Problem> {
    if paging.page.is_none() {
        return Err(Problem::bad_request(
            "this filter can't be combined with `cursor`; use `page`",
        ));
    }
    let (mut rows, mut skip) = (Vec::new(), paging.skip as usize);
    let mut next = Some(Cursor::default());
    while let Some(from) = next.filter(|_| rows.len() <= paging.limit) {
        let step = PageSpec {
            from,
            limit: SCAN_ROWS,
            ..PageSpec::everything()
        };
        let (mut found, meta) = gather(broker, step, filter.clone(), to_query, from_reply).await?;
        found.retain(&keep);
        let skipped = skip.min(found.len());
        skip -= skipped;
        rows.extend(found.into_iter().skip(skipped));
        next = meta.cursor.as_deref().map(str::parse).transpose()?;
    }
    let hasnext = rows.len() > paging.limit;
    rows.truncate(paging.limit);
    let mut meta = paging.meta(None);
    meta.hasnext = hasnext;
    meta.count = paging.count_if_last(rows.len(), &meta);
    Ok((rows, meta))
}

/// Sends a command to one shard after another until one applies it. Returns whether any did.
pub(crate) async fn apply_on_owner(
    broker: &BrokerHandle,
    command: impl Fn() -> AdminQuery,
) -> Result<bool, Problem> {
    for shard in broker.shards() {
        match broker.query_shard(shard, command()).await {
            Some(AdminReply::Done(true)) => return Ok(true),
            Some(_) => {}
            None => return Err(Problem::shard_timeout()),
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_reads_back() {
        let cursor = Cursor {
            shard: ShardId(3),
            cursor: ListCursor {
                session: 17,
                subscription: u32::MAX,
            },
        };
        let text = cursor.to_string();
        assert_eq!(text, "3-17-4294967295");
        assert_eq!(text.parse(), Ok(cursor));
        for text in ["", "1-2", "1-2-3-4", "256-0-0", "-1-0-0", "a"] {
            assert!(text.parse::<Cursor>().is_err(), "{text}");
        }
    }

    #[test]
    fn pages_are_counted_from_one() {
        let paging = |cursor, page, limit| PageSpec::<Cursor>::new(cursor, page, limit);
        let first = paging(None, None, None).expect("valid");
        assert_eq!((first.skip, first.limit, first.page), (0, 100, Some(1)));
        assert_eq!(paging(None, Some(1), None), Ok(first));
        let third = paging(None, Some(3), Some(10)).expect("valid");
        assert_eq!((third.skip, third.limit), (20, 10));
        let further = paging(Some("1-2-3"), None, Some(10)).expect("valid");
        assert_eq!((further.skip, further.page), (0, None));
        for wrong in [
            paging(None, Some(0), None),
            paging(None, None, Some(0)),
            paging(None, None, Some(10_001)),
            paging(Some("0-0-0"), Some(1), None),
        ] {
            assert!(wrong.is_err());
        }
    }
}
