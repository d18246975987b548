//! HTTP request templates.

use core::net::SocketAddr;
use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::template::{Purpose, Template, TemplateError, TemplateValues, Variable};

/// The HTTP method.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Method {
    /// GET, with parameters in the query string.
    Get,
    /// POST, with parameters in the body.
    #[default]
    Post,
}

/// The configuration of an HTTP request. Values may contain placeholders such as `${clientid}`.
#[derive(Clone, Debug, Default)]
pub struct RequestSettings {
    /// The method.
    pub method: Method,
    /// The URL.
    pub url: String,
    /// The headers. The content type `application/x-www-form-urlencoded` selects form encoding for
    /// the body.
    pub headers: Vec<(String, String)>,
    /// The parameters: a JSON object or form for POST, the query string for GET.
    pub body: Vec<(String, String)>,
}

/// Why an HTTP request template is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// A header has a name or a value that can't be sent.
    #[error("header `{0}` can't be sent")]
    Header(String),
    /// A placeholder is invalid.
    #[error(transparent)]
    Template(#[from] TemplateError),
    /// The URL is malformed, or has a placeholder that would let clients choose the host.
    #[error("the URL must be `http://` or `https://`, then a host without `${{...}}`, then a path")]
    Url,
}

/// A validated HTTP request with placeholders.
#[derive(Clone, Debug)]
pub struct RequestTemplate {
    method: Method,
    url: Template,
    headers: Vec<(Box<str>, Template)>,
    body: Vec<(Box<str>, Template)>,
    is_form: bool,
    /// Whether clients without a password are authenticated too.
    pub(crate) asks_without_password: bool,
    /// The mount points by listener, if the request has `${mountpoint}`.
    pub(super) mountpoints: BTreeMap<String, String>,
}

/// An HTTP request that is ready to send. It may contain the client's password.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpRequest {
    /// The URL.
    pub url: String,
    /// Names and values. No value has control characters.
    pub headers: Vec<(Box<str>, String)>,
    /// The body of a POST; `None` for GET.
    pub body: Option<String>,
}

impl RequestTemplate {
    /// Parses and validates a request.
    ///
    /// # Errors
    ///
    /// [`RequestError`].
    pub fn new(settings: &RequestSettings, purpose: Purpose) -> Result<Self, RequestError> {
        let url = Template::parse(&settings.url, purpose)?;
        let prefix = url.prefix();
        let authority = prefix
            .strip_prefix("http://")
            .or_else(|| prefix.strip_prefix("https://"));
        let host = authority.and_then(|authority| authority.split_once('/'));
        if host.is_none_or(|(host, _)| host.is_empty()) {
            return Err(RequestError::Url);
        }
        let fields = |fields: &[(String, String)]| {
            let fields = fields.iter();
            let fields = fields.map(|(name, text)| {
                let template = Template::parse(text, purpose)?;
                Ok::<_, TemplateError>((name.as_str().into(), template))
            });
            fields.collect::<Result<Vec<(Box<str>, _)>, _>>()
        };
        let invalid = settings.headers.iter().find(|(name, text)| {
            let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            name.is_empty() || !name.bytes().all(is_token) || !is_printable(text)
        });
        if let Some((name, _)) = invalid {
            return Err(RequestError::Header(name.clone()));
        }
        let is_form = settings.headers.iter().any(|(name, text)| {
            name.eq_ignore_ascii_case("content-type")
                && text.starts_with("application/x-www-form-urlencoded")
        });
        Ok(Self {
            method: settings.method,
            url,
            headers: fields(&settings.headers)?,
            body: fields(&settings.body)?,
            is_form,
            asks_without_password: false,
            mountpoints: BTreeMap::new(),
        })
    }

    /// Sets whether clients without a password are authenticated too, with an empty one.
    #[must_use]
    pub const fn ask_without_password(mut self, asks: bool) -> Self {
        self.asks_without_password = asks;
        self
    }

    /// Sets the values of `${mountpoint}`: the configured mount points by listener name.
    pub fn set_mountpoints(&mut self, mountpoints: BTreeMap<String, String>) {
        self.mountpoints = mountpoints;
    }

    /// Whether any placeholder satisfies `predicate`.
    pub(super) fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        let fields = self.headers.iter().chain(&self.body);
        let mut templates = fields.map(|(_, template)| template).chain([&self.url]);
        templates.any(|template| template.has(predicate))
    }

    /// Returns the request if it has no placeholders.
    #[must_use]
    pub fn constant_request(&self) -> Option<HttpRequest> {
        let empty = TemplateValues {
            client: "",
            username: None,
            password: None,
            peer: SocketAddr::from(([0, 0, 0, 0], 0)),
            acl_request: None,
            attributes: None,
            certificate: None,
            listener: "",
            zone: "",
            mountpoint: "",
        };
        let fields = self.headers.iter().chain(&self.body);
        let mut templates = fields.map(|(_, template)| template).chain([&self.url]);
        let is_constant = templates.all(Template::is_constant);
        is_constant.then(|| self.fill(&empty))?
    }

    /// Builds the request for a client; `None` if a value cannot be sent safely.
    #[must_use]
    pub fn fill(&self, inputs: &TemplateValues<'_>) -> Option<HttpRequest> {
        let mut url = self.url.fill(inputs, percent_encode);
        let path = url.split('?').next().unwrap_or_default();
        // Prevent path traversal by a name such as `..`.
        if path.split('/').any(|segment| matches!(segment, "." | "..")) {
            return None;
        }
        let headers = self.headers.iter().map(|(name, template)| {
            let text = template.fill(inputs, verbatim);
            is_printable(&text).then(|| (name.clone(), text))
        });
        let mut headers = headers.collect::<Option<Vec<_>>>()?;
        let body = match self.method {
            Method::Get => {
                if !self.body.is_empty() {
                    url.push(if url.contains('?') { '&' } else { '?' });
                    url.push_str(&self.pairs(inputs));
                }
                None
            }
            Method::Post if self.is_form => Some(self.pairs(inputs)),
            Method::Post => {
                let is_named =
                    |(name, _): &(Box<str>, _)| name.eq_ignore_ascii_case("content-type");
                if !headers.iter().any(is_named) {
                    headers.push(("content-type".into(), "application/json".to_owned()));
                }
                let fields = self.body.iter().map(|(name, template)| {
                    let text = template.fill(inputs, verbatim);
                    (name.to_string(), Value::String(text))
                });
                Some(Value::Object(fields.collect::<Map<_, _>>()).to_string())
            }
        };
        Some(HttpRequest { url, headers, body })
    }

    /// The body as `a=b&c=d`.
    fn pairs(&self, inputs: &TemplateValues<'_>) -> String {
        let mut text = String::new();
        for (name, template) in &self.body {
            if !text.is_empty() {
                text.push('&');
            }
            percent_encode(name, &mut text);
            text.push('=');
            // The template's literal text is part of the value, so it is encoded too.
            percent_encode(&template.fill(inputs, verbatim), &mut text);
        }
        text
    }
}

impl HttpRequest {
    /// The values that the answer depends on.
    pub(super) fn cache_key_parts(&self) -> impl Iterator<Item = Option<&str>> {
        let headers = self.headers.iter();
        let headers = headers.flat_map(|(name, text)| [Some(&**name), Some(text.as_str())]);
        [Some(self.url.as_str()), self.body.as_deref()]
            .into_iter()
            .chain(headers)
    }
}

fn is_printable(text: &str) -> bool {
    !text.chars().any(char::is_control)
}

fn verbatim(value: &str, text: &mut String) {
    text.push_str(value);
}

/// Percent-encodes all but the unreserved characters of RFC 3986 section 2.3.
fn percent_encode(value: &str, text: &mut String) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            text.push(byte.into());
        } else {
            let digits = [byte >> 4, byte & 15].map(|digit| HEX[usize::from(digit)].into());
            text.push('%');
            text.extend::<[char; 2]>(digits);
        }
    }
}

/// Never shows the password.
impl core::fmt::Debug for HttpRequest {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("HttpRequest").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
