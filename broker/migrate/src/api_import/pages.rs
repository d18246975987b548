//! Reads the paged lists of an EMQX whose rows change meanwhile.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Request, RequestError, unexpected};
use crate::limits::{PASSES_MAX, ROWS_MAX};

struct List<'a> {
    emqx: Request<'a>,
    path: &'a str,
    key: &'a [&'a str],
    page_rows: usize,
    seen: BTreeSet<Vec<String>>,
    rows: Vec<Value>,
}

/// The rows of the list at `path`, each once, in pages of `page_rows`. The fields in `key` identify a row.
///
/// EMQX pages by offset, so a row that leaves its place makes the next page skip another. A list of
/// several pages is therefore read again, backwards and forwards, until no new row appears.
///
/// # Errors
///
/// If a request fails, or the list changes too fast to be read completely.
pub fn emqx_rows(
    emqx: Request<'_>,
    path: &str,
    key: &[&str],
    page_rows: usize,
) -> Result<Vec<Value>, RequestError> {
    let mut list = List {
        emqx,
        path,
        key,
        page_rows,
        seen: BTreeSet::new(),
        rows: Vec::new(),
    };
    let (mut pages, mut count) = list.forwards()?;
    if pages <= 1 {
        return Ok(list.rows);
    }
    for pass in 1..PASSES_MAX {
        let known = list.rows.len();
        if pass % 2 == 0 {
            (pages, count) = list.forwards()?;
        } else {
            (1..=pages)
                .rev()
                .try_for_each(|number| list.page(number).map(drop))?;
        }
        if list.rows.len() == known && known >= count {
            break;
        }
    }
    let found = list.rows.len();
    let why = || format!("GET {path} changes too fast: only {found} of {count} rows were found");
    (found >= count)
        .then_some(list.rows)
        .ok_or_else(|| RequestError::Refused(why()))
}

impl List<'_> {
    /// Reads to the end. Returns the number of pages and rows. EMQX's own count includes expired rows.
    fn forwards(&mut self) -> Result<(usize, usize), RequestError> {
        let (mut pages, mut read, mut previous) = (0, 0, Value::Null);
        loop {
            let (mut answer, length) = self.page(pages + 1)?;
            pages += usize::from(length > 0);
            read += length;
            if answer["data"] == previous || read > ROWS_MAX {
                let why = format!(
                    "GET {} repeats a page, or has more than {ROWS_MAX} rows",
                    self.path
                );
                return Err(RequestError::Failed(why));
            }
            // Older versions have only `count`, and some lists neither.
            let count = answer["meta"]["count"].as_u64();
            let has_more = count.map(|count| (read as u64) < count);
            if length == 0 || answer["meta"]["hasnext"].as_bool().or(has_more) == Some(false) {
                return Ok((pages, read));
            }
            previous = answer["data"].take();
        }
    }

    /// Keeps the new rows of a page. Returns the response and its number of rows.
    fn page(&mut self, number: usize) -> Result<(Value, usize), RequestError> {
        let (path, limit) = (self.path, self.page_rows);
        let answer = (self.emqx)(&format!("{path}?page={number}&limit={limit}"), None)?;
        let page = answer["data"].as_array().ok_or_else(|| unexpected(path))?;
        for row in page {
            if self.seen.insert(
                self.key
                    .iter()
                    .map(|field| row[*field].to_string())
                    .collect(),
            ) {
                self.rows.push(row.clone());
            }
        }
        let length = page.len();
        Ok((answer, length))
    }
}
