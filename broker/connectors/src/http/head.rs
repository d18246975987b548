//! The path, query and headers of a request.

use std::sync::{Arc, OnceLock};

use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use reqwest::Url;
use reqwest::header::{ACCEPT, CONTENT_TYPE, HOST, HeaderMap, HeaderValue};
use shard_rules::Output;

use super::body::is_json;
use super::headers::Headers;
use crate::setting::Piece;

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// What messages must have in common to share a request.
#[derive(Debug)]
pub(super) struct Head {
    /// The path and the query.
    pub(super) target: Uri,
    pub(super) headers: HeaderMap,
    /// Whether the content type is JSON.
    pub(super) is_json: bool,
}

impl Head {
    /// Equal for equal heads of one template, since those have the same header names in the same order.
    pub(super) fn key(&self) -> (&str, Option<&str>, Vec<&HeaderValue>) {
        (
            self.target.path(),
            self.target.query(),
            self.headers.values().collect(),
        )
    }
}

pub(super) struct HeadTemplate {
    origin: Url,
    /// Those of the connector, and of the action.
    paths: [Vec<Piece>; 2],
    headers: [Headers; 2],
    /// The headers that are sent unless those replace them.
    defaults: HeaderMap,
    /// The only result, if there is no placeholder.
    constant: Option<OnceLock<Result<Arc<Head>, String>>>,
}

impl HeadTemplate {
    pub(super) fn new(
        origin: Url,
        paths: [Vec<Piece>; 2],
        headers: [Headers; 2],
        content_type: Option<&'static str>,
    ) -> Self {
        let host = HeaderValue::from_str(origin.authority()).expect("a parsed host is printable");
        let mut defaults =
            HeaderMap::from_iter([(HOST, host), (ACCEPT, HeaderValue::from_static("*/*"))]);
        if let Some(content_type) = content_type {
            defaults.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        }
        let is_constant = headers
            .iter()
            .flat_map(Headers::pieces)
            .chain(paths.concat())
            .all(|it| matches!(it, Piece::Text(_)));
        Self {
            origin,
            paths,
            headers,
            defaults,
            constant: is_constant.then(OnceLock::new),
        }
    }

    pub(super) fn render(&self, output: &Output<'_>) -> Result<Arc<Head>, String> {
        match &self.constant {
            Some(head) => head.get_or_init(|| self.build(output)).clone(),
            None => self.build(output),
        }
    }

    fn build(&self, output: &Output<'_>) -> Result<Arc<Head>, String> {
        let mut headers = self.defaults.clone();
        for some in &self.headers {
            some.render(output, &mut headers)?;
        }
        let uri = Uri::try_from(String::from(self.url(output)?));
        let uri = uri.map_err(|error| format!("the URL is invalid: {error}"))?;
        Ok(Arc::new(Head {
            target: uri.into_parts().path_and_query.map_or_default(Uri::from),
            is_json: is_json(&headers),
            headers,
        }))
    }

    fn url(&self, output: &Output<'_>) -> Result<Url, String> {
        let (mut path, mut queries) = (String::new(), Vec::new());
        for pieces in &self.paths {
            let mut text = String::new();
            for piece in pieces {
                match piece {
                    Piece::Text(literal) => text.push_str(literal),
                    Piece::Placeholder(it) => {
                        text.extend(percent_encode(&it.bytes(output)?, ESCAPED));
                    }
                }
            }
            let (more, query) = text.split_once('?').unwrap_or((&text, ""));
            if !more.is_empty() {
                let (before, more) = (
                    path.trim_end_matches('/'),
                    more.strip_prefix('/').unwrap_or(more),
                );
                path = format!("{before}/{more}");
            }
            queries.extend((!query.is_empty()).then(|| query.to_owned()));
        }
        // These would be resolved, even if percent-encoded, and lead to another resource.
        if path.split('/').any(|it| it == "." || it == "..") {
            return Err("the path has a `.` or `..` segment".to_owned());
        }
        let (mut url, query) = (self.origin.clone(), queries.join("&"));
        url.set_path(&path);
        url.set_query((!query.is_empty()).then_some(&query));
        if url.as_str().len() > usize::from(u16::MAX - 1) {
            return Err("the URL is longer than 65534 bytes".to_owned());
        }
        Ok(url)
    }
}
