//! The built files, and which request gets which.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::io::Write as _;
use std::sync::LazyLock;

use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use tokio::sync::OnceCell;

use crate::manual::{MANUAL, searched_pages};

const INDEX: &str = "index.html";

/// The folder of files whose names contain a hash of their content.
const HASHED: &str = "assets/";

const MANUAL_FOLDER: &str = "manual/";

/// `ws:` and `wss:` are for the MQTT client, whose listener has another port.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' data:; font-src 'self'; connect-src 'self' ws: wss:; \
    base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

const SECURITY: [(&str, &str); 6] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// The path and content of each file in `dist`.
static DIST: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/dist.rs"));

static FILES: LazyLock<Files> = LazyLock::new(|| {
    let file = |&(name, bytes)| (Cow::Borrowed(name), File::new(Bytes::from_static(bytes)));
    Files(DIST.iter().map(file).collect())
});

/// Apart from [`FILES`], so that it takes no memory until it is read.
static MANUAL_FILES: LazyLock<Files> = LazyLock::new(|| {
    let files = MANUAL
        .iter()
        .map(|(name, bytes)| (*name, Bytes::from_static(bytes)));
    let files = files.chain([("search.json", searched_pages().into())]);
    let file = |(name, bytes)| (format!("{MANUAL_FOLDER}{name}").into(), File::new(bytes));
    Files(files.map(file).collect())
});

/// Answers with a file, with `index.html` for a page that a browser opens, or with 404.
pub async fn serve(method: Method, uri: Uri, headers: HeaderMap) -> Response {
    let is_manual = uri
        .path()
        .trim_start_matches('/')
        .starts_with(MANUAL_FOLDER);
    let files = if is_manual { &MANUAL_FILES } else { &FILES };
    files.answer(&method, uri.path(), &headers).await
}

/// The files by their paths.
struct Files(BTreeMap<Cow<'static, str>, File>);

struct File {
    bytes: Bytes,
    /// A weak entity tag, because the plain and the gzipped body share it.
    etag: String,
    /// Made at the first request; `None` if it is not smaller.
    gzipped: OnceCell<Option<Bytes>>,
}

impl Files {
    async fn answer(&self, method: &Method, path: &str, request: &HeaderMap) -> Response {
        let found = self.find(path, request);
        let Some((name, file)) = found.filter(|_| [Method::GET, Method::HEAD].contains(method))
        else {
            return StatusCode::NOT_FOUND.into_response();
        };
        let caching = if name.starts_with(HASHED) {
            "public, max-age=31536000, immutable"
        } else {
            "no-cache"
        };
        let fields = [
            ("cache-control", caching),
            ("content-type", content_type(name)),
            ("vary", "accept, accept-encoding"),
        ];
        let mut headers = HeaderMap::new();
        for (name, value) in fields.into_iter().chain(SECURITY) {
            headers.insert(
                HeaderName::from_static(name),
                HeaderValue::from_static(value),
            );
        }
        headers.extend(
            file.etag
                .parse::<HeaderValue>()
                .ok()
                .map(|etag| (header::ETAG, etag)),
        );
        if header_contains(request, &header::IF_NONE_MATCH, &file.etag) {
            return (StatusCode::NOT_MODIFIED, headers).into_response();
        }
        if header_contains(request, &header::ACCEPT_ENCODING, "gzip")
            && let Some(gzipped) = file.gzipped().await
        {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            return (headers, gzipped).into_response();
        }
        (headers, file.bytes.clone()).into_response()
    }

    /// The file at `path`. Unknown paths fall back to `index.html` only for browsers, so that a
    /// mistyped health check fails.
    fn find(&self, path: &str, request: &HeaderMap) -> Option<(&str, &File)> {
        let path = path.strip_prefix('/')?;
        let is_reserved = path.starts_with(HASHED) || path.starts_with("api/");
        let is_page = path.is_empty()
            || (!is_reserved && header_contains(request, &header::ACCEPT, "text/html"));
        let page = || self.0.get_key_value(INDEX).filter(|_| is_page);
        let (name, file) = self.0.get_key_value(path).or_else(page)?;
        Some((name, file))
    }
}

impl File {
    fn new(bytes: Bytes) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(&bytes);
        Self {
            bytes,
            etag: format!("W/\"{:016x}\"", hasher.finish()),
            gzipped: OnceCell::new(),
        }
    }

    async fn gzipped(&self) -> Option<Bytes> {
        let bytes = self.bytes.clone();
        let compress = move || {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
            encoder.write_all(&bytes).ok()?;
            let gzipped = encoder.finish().ok()?;
            (gzipped.len() < bytes.len()).then(|| Bytes::from(gzipped))
        };
        let make = || async { tokio::task::spawn_blocking(compress).await.ok().flatten() };
        self.gzipped.get_or_init(make).await.clone()
    }
}

/// Whether a comma-separated header names `wanted`, with a weight above zero.
fn header_contains(headers: &HeaderMap, name: &HeaderName, wanted: &str) -> bool {
    let values = headers.get_all(name).iter();
    let values = values.filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|item| {
        let (item, parameter) = item.split_once(';').unwrap_or((item, ""));
        let weight = parameter.trim().strip_prefix("q=");
        let is_refused = weight.is_some_and(|weight| weight.trim_matches(['0', '.']).is_empty());
        item.trim().eq_ignore_ascii_case(wanted) && !is_refused
    })
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next().unwrap_or_default() {
        "css" => "text/css; charset=utf-8",
        "html" => "text/html; charset=utf-8",
        "ico" => "image/x-icon",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "json" | "map" => "application/json",
        "png" => "image/png",
        "svg" => "image/svg+xml",
        "txt" => "text/plain; charset=utf-8",
        "woff" => "font/woff",
        "woff2" => "font/woff2",
        _ if name.starts_with(MANUAL_FOLDER) => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;

    use super::*;

    const SCRIPT: &str = "assets/app-1f.js";

    async fn ask(
        method: Method,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> (u16, HeaderMap, Bytes) {
        let files = [(INDEX, "<html>".to_owned()), (SCRIPT, "a;".repeat(500))];
        let files = files.map(|(name, text)| (name.into(), File::new(text.into())));
        let headers = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        let response = Files(files.into())
            .answer(&method, path, &headers.collect())
            .await;
        let (head, body) = response.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        (head.status.as_u16(), head.headers, body)
    }

    #[tokio::test]
    async fn browsers_get_the_application_at_its_own_paths_only() {
        let browser = [("accept", "text/html,*/*;q=0.8")];
        for (method, path, headers, status) in [
            (Method::GET, "/", &[][..], 200),
            (Method::GET, "/clients/a.b", &browser, 200),
            (Method::GET, "/health", &[("accept", "*/*")], 404),
            (Method::GET, "/assets/gone.js", &browser, 404),
            (Method::GET, "/api/v4/clients", &browser, 404),
            (Method::POST, "/", &browser, 404),
        ] {
            let (found, head, body) = ask(method, path, headers).await;
            assert_eq!((found, body == "<html>"), (status, status == 200), "{path}");
            if status == 200 {
                assert_eq!(head["cache-control"], "no-cache");
                assert_eq!(head["content-security-policy"], CONTENT_SECURITY_POLICY);
            }
        }
    }

    #[tokio::test]
    async fn assets_are_compressed_and_cached() {
        let path = format!("/{SCRIPT}");
        let (_, head, body) = ask(Method::GET, &path, &[("accept-encoding", "br, gzip")]).await;
        let mut text = String::new();
        GzDecoder::new(&*body).read_to_string(&mut text).unwrap();
        assert_eq!(text, "a;".repeat(500));
        assert_eq!(head["content-encoding"], "gzip");
        assert_eq!(head["content-type"], "text/javascript; charset=utf-8");
        assert!(
            head["cache-control"]
                .to_str()
                .unwrap()
                .contains("immutable")
        );
        let refused = ask(Method::GET, &path, &[("accept-encoding", "gzip;q=0.0")]).await;
        assert_eq!(refused.2, text);
        let known = [("if-none-match", head["etag"].to_str().unwrap())];
        assert_eq!(ask(Method::GET, &path, &known).await.0, 304);
        assert_eq!(ask(Method::GET, "/", &known).await.0, 200);
    }

    #[test]
    fn every_embedded_file_has_a_content_type() {
        assert!(FILES.0.contains_key(INDEX));
        for name in FILES.0.keys() {
            assert_ne!(content_type(name), "application/octet-stream", "{name}");
        }
    }
}
