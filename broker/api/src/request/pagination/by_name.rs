//! Pages of lists that are ordered by name.

use core::str::FromStr;
use core::{fmt, iter};
use std::collections::VecDeque;

use serde::Deserialize;
use utoipa::IntoParams;

use super::{LIMIT_MAX, PageMeta, PageSpec};
use crate::request::error::Problem;

/// Rows that [`rows_after`] reads at a time. Further rows follow in the next batch.
const BATCH_MAX: usize = 1000;

/// Rows of a list that a search reads to its end, to count the matches. In a longer list, a page may have no count.
const COUNTED_MAX: usize = 5000;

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
    Ok(page(&paging, rows, Some(count)))
}

/// Like [`page_by_name`], where `read` returns only the matches in a list of `len` rows. It stops reading when the page is full, so
/// the page has a count only if it is requested by its number, and is the last one or the list is short.
pub(crate) fn search_by_name<T>(
    query: &NamesQuery,
    len: usize,
    read: impl Fn(Option<&str>, usize) -> Result<Rows<T>, Problem>,
) -> Result<(Rows<T>, PageMeta), Problem> {
    let paging = PageSpec::<NameCursor>::new(query.cursor.as_deref(), query.page, query.limit)?;
    let is_numbered = paging.page.is_some();
    let (mut rows, mut count) = (Vec::new(), 0);
    for row in rows_after(paging.from.0.clone(), paging.limit + 1, read) {
        let row = row?;
        if count >= paging.skip as usize && rows.len() <= paging.limit {
            rows.push(row);
        }
        count += 1;
        if rows.len() > paging.limit && (!is_numbered || len > COUNTED_MAX) {
            return Ok(page(&paging, rows, None));
        }
    }
    Ok(page(&paging, rows, is_numbered.then_some(count)))
}

/// The rows that follow the name `after`. They are read on demand, in batches that start with `expected` rows and double.
pub(crate) fn rows_after<T>(
    mut after: Option<Box<str>>,
    expected: usize,
    read: impl Fn(Option<&str>, usize) -> Result<Rows<T>, Problem>,
) -> impl Iterator<Item = Result<(Box<str>, T), Problem>> {
    let (mut batch, mut next_size) = (VecDeque::new(), Some(expected));
    iter::from_fn(move || {
        if batch.is_empty() {
            let size = next_size.take()?.clamp(1, BATCH_MAX);
            batch = match read(after.as_deref(), size) {
                Ok(rows) => rows.into(),
                Err(problem) => return Some(Err(problem)),
            };
            after = batch.back().map(|(name, _)| name.clone());
            next_size = (batch.len() == size).then_some(size * 2);
        }
        batch.pop_front().map(Ok)
    })
}

/// Makes a page of `rows`, which has one row too many if another page follows.
fn page<T>(
    paging: &PageSpec<NameCursor>,
    mut rows: Rows<T>,
    count: Option<usize>,
) -> (Rows<T>, PageMeta) {
    let has_more = rows.len() > paging.limit;
    rows.truncate(paging.limit);
    let last = rows.last().filter(|_| has_more);
    let next = last.map(|(name, _)| NameCursor(Some(name.clone())));
    let meta = PageMeta {
        count: count.map(|it| it as u64),
        ..paging.meta(next)
    };
    (rows, meta)
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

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

    /// Searches the names `000000` to `len - 1` by their suffix, in pages of three. Also returns the number of rows read.
    fn search(
        len: usize,
        suffix: &str,
        cursor: Option<&str>,
        page: Option<u32>,
    ) -> (Vec<usize>, PageMeta, usize) {
        let number = |name: &str| name.parse::<usize>().expect("a number");
        let rows_read = Cell::new(0);
        let read = |after: Option<&str>, limit: usize| {
            let names = (after.map_or(0, |it| number(it) + 1)..len).map(|it| format!("{it:06}"));
            let matches = names.filter(|name| {
                rows_read.set(rows_read.get() + 1);
                name.ends_with(suffix)
            });
            Ok(matches.take(limit).map(|name| (name.into(), ())).collect())
        };
        let query = NamesQuery {
            cursor: cursor.map(str::to_owned),
            page,
            limit: Some(3),
        };
        let found = search_by_name(&query, len, read);
        let (rows, meta) = found.expect("valid");
        let numbers = rows.iter().map(|(name, ())| number(name));
        (numbers.collect(), meta, rows_read.get())
    }

    #[test]
    fn a_search_of_a_long_list_stops_when_its_page_is_full() {
        for (suffix, cursor, page, expected, rows_read) in [
            ("", None, None, [0, 1, 2], 4),
            ("", None, Some(2), [3, 4, 5], 12),
            ("", Some("050000"), None, [50_001, 50_002, 50_003], 4),
            ("7", None, None, [7, 17, 27], 38),
        ] {
            let (found, meta, read) = search(100_000, suffix, cursor, page);
            assert_eq!((found, read), (expected.to_vec(), rows_read));
            assert_eq!(meta.cursor, Some(format!("{:06}", expected[2])));
            assert_eq!(meta.count, None);
        }
    }

    #[test]
    fn a_search_has_a_count_if_it_has_read_the_whole_list() {
        for (len, cursor, page, expected, count) in [
            (COUNTED_MAX, None, None, vec![777, 1777, 2777], Some(5)),
            (8000, None, Some(3), vec![6777, 7777], Some(8)),
            (8000, None, Some(4), vec![], Some(8)),
            (8000, Some("005777"), None, vec![6777, 7777], None),
        ] {
            let (found, meta, _) = search(len, "777", cursor, page);
            assert_eq!((found, meta.count), (expected, count));
        }
    }
}
