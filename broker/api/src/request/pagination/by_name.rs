//! Pages of lists that are ordered by name.

use core::fmt;
use core::str::FromStr;

use serde::Deserialize;
use utoipa::IntoParams;

use super::{LIMIT_MAX, PageMeta, PageSpec};
use crate::request::error::Problem;

/// Rows that a search reads at a time.
const SEARCH_BATCH: usize = 1000;

/// Pagination parameters
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct NamesQuery {
    /// `cursor` of the previous page
    cursor: Option<String>,
    /// Page number, from 1
    page: Option<u32>,
    /// Rows per page: 100 by default, at most 10000
    limit: Option<usize>,
}

/// The last name of the previous page.
#[derive(Clone, Debug, Default)]
struct NameCursor(Option<Box<str>>);

impl FromStr for NameCursor {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        Ok(Self(Some(text.into())))
    }
}

impl fmt::Display for NameCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or_default())
    }
}

/// Rows with their names.
type Rows<T> = Vec<(Box<str>, T)>;

/// Paginates a list of `count` rows. `read(after, limit)` returns up to `limit` rows that follow the name `after`.
pub(crate) fn page_by_name<T>(
    query: &NamesQuery,
    count: usize,
    read: impl Fn(Option<&str>, usize) -> Result<Rows<T>, Problem>,
) -> Result<(Rows<T>, PageMeta), Problem> {
    let paging = PageSpec::<NameCursor>::new(query.cursor.as_deref(), query.page, query.limit)?;
    let (mut after, mut skip) = (paging.from.0.clone(), paging.skip as usize);
    while skip > 0 {
        let skipped = read(after.as_deref(), skip.min(LIMIT_MAX))?;
        let Some((last, _)) = skipped.last() else {
            break;
        };
        after = Some(last.clone());
        skip -= skipped.len();
    }
    let rows = read(after.as_deref(), paging.limit + 1)?;
    Ok(page(&paging, rows, count))
}

/// Like [`page_by_name`], for the rows that `selects` accepts. It reads the whole list in batches, to count them.
pub(crate) fn search_by_name<T>(
    query: &NamesQuery,
    read: impl Fn(Option<&str>, usize) -> Result<Rows<T>, Problem>,
    selects: impl Fn(&str, &T) -> bool,
) -> Result<(Rows<T>, PageMeta), Problem> {
    let paging = PageSpec::<NameCursor>::new(query.cursor.as_deref(), query.page, query.limit)?;
    let (mut rows, mut count, mut skip) = (Vec::new(), 0, paging.skip);
    let mut batch = read(None, SEARCH_BATCH)?;
    while let Some(last) = batch.last().map(|(name, _)| name.clone()) {
        for (name, row) in batch.into_iter().filter(|(name, row)| selects(name, row)) {
            count += 1;
            if skip > 0 {
                skip -= 1;
            } else if rows.len() <= paging.limit && Some(&name) > paging.from.0.as_ref() {
                rows.push((name, row));
            }
        }
        batch = read(Some(&last), SEARCH_BATCH)?;
    }
    Ok(page(&paging, rows, count))
}

/// Makes a page of `rows`, which has one row too many if another page follows.
fn page<T>(paging: &PageSpec<NameCursor>, mut rows: Rows<T>, count: usize) -> (Rows<T>, PageMeta) {
    let has_more = rows.len() > paging.limit;
    rows.truncate(paging.limit);
    let last = rows.last().filter(|_| has_more);
    let next = last.map(|(name, _)| NameCursor(Some(name.clone())));
    let meta = PageMeta {
        count: Some(count as u64),
        ..paging.meta(next)
    };
    (rows, meta)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_each_other_by_number_and_by_name() {
        let names: Vec<String> = (0..7).map(|number| format!("n{number}")).collect();
        let list = |after: Option<&str>, limit| {
            let rest = names
                .iter()
                .filter(|name| after.is_none_or(|it| name.as_str() > it));
            let rest = rest.take(limit).map(|name| (name.as_str().into(), ()));
            Ok(rest.collect())
        };
        let page = |cursor: Option<&str>, page| {
            let query = NamesQuery {
                cursor: cursor.map(str::to_owned),
                page,
                limit: Some(3),
            };
            let (rows, meta) = page_by_name(&query, names.len(), list)?;
            let rows: Vec<_> = rows
                .into_iter()
                .map(|(name, ())| name.into_string())
                .collect();
            Ok::<_, Problem>((rows.join(" "), meta.cursor))
        };
        for (cursor, number, expected, next) in [
            (None, None, "n0 n1 n2", Some("n2")),
            (Some("n2"), None, "n3 n4 n5", Some("n5")),
            (None, Some(2), "n3 n4 n5", Some("n5")),
            (Some("n5"), None, "n6", None),
            (None, Some(3), "n6", None),
            (None, Some(4), "", None),
        ] {
            let found = page(cursor, number).expect("valid");
            assert_eq!(found, (expected.to_owned(), next.map(str::to_owned)));
        }
        assert!(page(Some("n2"), Some(2)).is_err() && page(None, Some(0)).is_err());
    }
}
