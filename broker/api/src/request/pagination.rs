//! Lists that come in pages, gathered from the shards one after the other, a bounded part at a time.

mod by_name;

use core::fmt;
use core::str::FromStr;

use broker_control::BrokerHandle;
use serde::Serialize;
use shard_engine::{AdminQuery, AdminReply, ListCursor, ListPage, PageRequest};
use utoipa::ToSchema;
use wire_message::ShardId;

use super::error::Problem;

pub(crate) use by_name::{NamesQuery, page_by_name};

/// Rows of a page if nobody says otherwise.
const LIMIT: usize = 100;

/// Rows of a page at the most. More: refused.
const LIMIT_MAX: usize = 10_000;

/// Rows that [`gather_if`] fetches in one step.
const SCAN_ROWS: usize = 1000;

/// A place in a list that spans shards, as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) shard: ShardId,
    pub(crate) cursor: ListCursor,
}

impl Cursor {
    /// Where a shard's part begins.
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

/// Which page is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span<C = Cursor> {
    pub(crate) from: C,
    pub(crate) skip: u32,
    pub(crate) limit: usize,
    pub(crate) page: Option<u32>,
}

impl Span {
    /// One page with everything.
    pub(crate) fn everything() -> Self {
        Self {
            from: Cursor::default(),
            skip: 0,
            limit: usize::MAX,
            page: None,
        }
    }
}

impl<C: Default + FromStr<Err = Problem>> Span<C> {
    /// A page from what a request says of it.
    pub(crate) fn new(
        cursor: Option<&str>,
        page: Option<u32>,
        limit: Option<usize>,
    ) -> Result<Self, Problem> {
        let limit = limit.unwrap_or(LIMIT);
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

impl<C: fmt::Display> Span<C> {
    /// What is said of the page, if the next one begins at `next`.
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

/// A page of a list that is at hand whole.
pub(crate) fn page_of<T>(
    all: Vec<T>,
    page: Option<u32>,
    limit: Option<usize>,
) -> Result<(Vec<T>, PageMeta), Problem> {
    let span = Span::<Cursor>::new(None, page, limit)?;
    let (count, skip) = (all.len(), span.skip as usize);
    let rows: Vec<_> = all.into_iter().skip(skip).take(span.limit).collect();
    let meta = PageMeta {
        hasnext: skip.saturating_add(rows.len()) < count,
        count: Some(count as u64),
        ..span.meta(None)
    };
    Ok((rows, meta))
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
    cursor: Option<String>,
    /// Total number of rows on all pages. Missing if a filter is used
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) count: Option<u64>,
}

/// Gathers a page. `ask` makes the question for a part, `answer` takes it out of a reply.
pub(crate) async fn gather<F: Clone, T>(
    broker: &BrokerHandle,
    span: Span,
    filter: F,
    ask: fn(PageRequest<F>) -> AdminQuery,
    answer: fn(AdminReply) -> Option<ListPage<T>>,
) -> Result<(Vec<T>, PageMeta), Problem> {
    let mut rows = Vec::new();
    let (mut skip, mut next) = (span.skip, None);
    let shards = broker.shards().skip(span.from.shard.index());
    'shards: for shard in shards {
        let mut place = Some(if shard == span.from.shard {
            span.from.cursor
        } else {
            ListCursor::default()
        });
        while let Some(from) = place {
            if rows.len() >= span.limit {
                next = Some(Cursor {
                    shard,
                    cursor: from,
                });
                break 'shards;
            }
            let wanted = PageRequest {
                from,
                skip,
                rows_max: span.limit - rows.len(),
                filter: filter.clone(),
            };
            let part = broker.inquire(shard, ask(wanted)).await.and_then(answer);
            let part = part.ok_or_else(Problem::silent_shard)?;
            rows.extend(part.rows);
            skip = skip.saturating_sub(part.skipped);
            place = part.next;
        }
    }
    Ok((rows, span.meta(next)))
}

/// Gathers a page of the rows that `keep` accepts, for conditions that shards can't evaluate. Pages have no cursor.
pub(crate) async fn gather_if<F: Clone, T>(
    broker: &BrokerHandle,
    span: Span,
    (filter, keep): (F, impl Fn(&T) -> bool),
    ask: fn(PageRequest<F>) -> AdminQuery,
    answer: fn(AdminReply) -> Option<ListPage<T>>,
) -> Result<(Vec<T>, PageMeta), Problem> {
    if span.page.is_none() {
        return Err(Problem::bad_request(
            "this filter can't be combined with `cursor`; use `page`",
        ));
    }
    let (mut rows, mut skip) = (Vec::new(), span.skip as usize);
    let mut next = Some(Cursor::default());
    while let Some(from) = next.filter(|_| rows.len() <= span.limit) {
        let step = Span {
            from,
            limit: SCAN_ROWS,
            ..Span::everything()
        };
        let (mut found, meta) = gather(broker, step, filter.clone(), ask, answer).await?;
        found.retain(&keep);
        let skipped = skip.min(found.len());
        skip -= skipped;
        rows.extend(found.into_iter().skip(skipped));
        next = meta.cursor.as_deref().map(str::parse).transpose()?;
    }
    let hasnext = rows.len() > span.limit;
    rows.truncate(span.limit);
    Ok((
        rows,
        PageMeta {
            hasnext,
            ..span.meta(None)
        },
    ))
}

/// Has the shards do something, one after the other, until one of them says that it had to; whether one did.
pub(crate) async fn done(
    broker: &BrokerHandle,
    want: impl Fn() -> AdminQuery,
) -> Result<bool, Problem> {
    for shard in broker.shards() {
        match broker.inquire(shard, want()).await {
            Some(AdminReply::Done(true)) => return Ok(true),
            Some(_) => {}
            None => return Err(Problem::silent_shard()),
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
        let span = |cursor, page, limit| Span::<Cursor>::new(cursor, page, limit);
        let first = span(None, None, None).expect("valid");
        assert_eq!((first.skip, first.limit, first.page), (0, 100, Some(1)));
        assert_eq!(span(None, Some(1), None), Ok(first));
        let third = span(None, Some(3), Some(10)).expect("valid");
        assert_eq!((third.skip, third.limit), (20, 10));
        let further = span(Some("1-2-3"), None, Some(10)).expect("valid");
        assert_eq!((further.skip, further.page), (0, None));
        for wrong in [
            span(None, Some(0), None),
            span(None, None, Some(0)),
            span(None, None, Some(10_001)),
            span(Some("0-0-0"), Some(1), None),
        ] {
            assert!(wrong.is_err());
        }
    }
}
