//! Questions over HTTP.

use core::net::SocketAddr;

use serde_json::{Map, Value};

use super::template::{Fact, Facts, Purpose, Template, TemplateError};

/// How to ask.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Method {
    /// With everything in the URL.
    Get,
    /// With a body.
    #[default]
    Post,
}

/// A question as an operator writes it: texts in which `${clientid}` and the like stand for the client's.
#[derive(Clone, Debug, Default)]
pub struct RequestForm {
    /// How.
    pub method: Method,
    /// Where.
    pub url: String,
    /// With which headers; a content type `application/x-www-form-urlencoded` is that of the body.
    pub headers: Vec<(String, String)>,
    /// What the body says, a JSON object otherwise; with GET it stands behind the URL.
    pub body: Vec<(String, String)>,
}

/// A form that can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// A header has a name or a value that can't be sent.
    #[error("header `{0}` can't be sent")]
    Header(String),
    /// Somewhere in it.
    #[error(transparent)]
    Template(#[from] TemplateError),
    /// Clients can't choose who is asked about them.
    #[error("the URL must be `http://` or `https://`, then a host without `${{...}}`, then a path")]
    Url,
}

/// A form that can be filled.
#[derive(Clone, Debug)]
pub struct RequestTemplate {
    method: Method,
    url: Template,
    headers: Vec<(Box<str>, Template)>,
    body: Vec<(Box<str>, Template)>,
    is_form: bool,
}

/// A question about one client, ready to be sent. It holds the client's password.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpRequest {
    /// Where.
    pub url: String,
    /// Names and values. No value has control characters.
    pub headers: Vec<(Box<str>, String)>,
    /// For POST.
    pub body: Option<String>,
}

impl RequestTemplate {
    /// Understands what the operator wrote.
    ///
    /// # Errors
    ///
    /// [`RequestError`].
    pub fn new(form: &RequestForm, purpose: Purpose) -> Result<Self, RequestError> {
        let url = Template::parse(&form.url, purpose)?;
        let start = url.start();
        let authority = start
            .strip_prefix("http://")
            .or_else(|| start.strip_prefix("https://"));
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
        let wrong = form.headers.iter().find(|(name, text)| {
            let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            name.is_empty() || !name.bytes().all(is_token) || !is_visible(text)
        });
        if let Some((name, _)) = wrong {
            return Err(RequestError::Header(name.clone()));
        }
        let is_form = form.headers.iter().any(|(name, text)| {
            name.eq_ignore_ascii_case("content-type")
                && text.starts_with("application/x-www-form-urlencoded")
        });
        Ok(Self {
            method: form.method,
            url,
            headers: fields(&form.headers)?,
            body: fields(&form.body)?,
            is_form,
        })
    }

    pub(super) fn has(&self, is_wanted: fn(&Fact) -> bool) -> bool {
        let fields = self.headers.iter().chain(&self.body);
        let mut templates = fields.map(|(_, template)| template).chain([&self.url]);
        templates.any(|template| template.has(is_wanted))
    }

    /// The question if it is the same for all clients; `None` if it is not.
    #[must_use]
    pub fn plain(&self) -> Option<HttpRequest> {
        let nobody = Facts {
            client: "",
            username: None,
            password: None,
            peer: SocketAddr::from(([0, 0, 0, 0], 0)),
            wish: None,
            attributes: None,
            certificate: None,
            listener: "",
            zone: "",
        };
        let fields = self.headers.iter().chain(&self.body);
        let mut templates = fields.map(|(_, template)| template).chain([&self.url]);
        let is_plain = templates.all(Template::is_plain);
        is_plain.then(|| self.fill(&nobody))?
    }

    /// The question about one client; `None` if what it calls itself can't be sent.
    #[must_use]
    pub fn fill(&self, facts: &Facts<'_>) -> Option<HttpRequest> {
        let mut url = self.url.fill(facts, percent_encoded);
        let path = url.split('?').next().unwrap_or_default();
        // Whoever calls himself `..` would be asked about somewhere else.
        if path.split('/').any(|segment| matches!(segment, "." | "..")) {
            return None;
        }
        let headers = self.headers.iter().map(|(name, template)| {
            let text = template.fill(facts, as_it_is);
            is_visible(&text).then(|| (name.clone(), text))
        });
        let mut headers = headers.collect::<Option<Vec<_>>>()?;
        let body = match self.method {
            Method::Get => {
                if !self.body.is_empty() {
                    url.push(if url.contains('?') { '&' } else { '?' });
                    url.push_str(&self.pairs(facts));
                }
                None
            }
            Method::Post if self.is_form => Some(self.pairs(facts)),
            Method::Post => {
                let is_named =
                    |(name, _): &(Box<str>, _)| name.eq_ignore_ascii_case("content-type");
                if !headers.iter().any(is_named) {
                    headers.push(("content-type".into(), "application/json".to_owned()));
                }
                let fields = self.body.iter().map(|(name, template)| {
                    let text = template.fill(facts, as_it_is);
                    (name.to_string(), Value::String(text))
                });
                Some(Value::Object(fields.collect::<Map<_, _>>()).to_string())
            }
        };
        Some(HttpRequest { url, headers, body })
    }

    /// The body as `a=b&c=d`.
    fn pairs(&self, facts: &Facts<'_>) -> String {
        let mut text = String::new();
        for (name, template) in &self.body {
            if !text.is_empty() {
                text.push('&');
            }
            percent_encoded(name, &mut text);
            text.push('=');
            // What the operator wrote is a value here as well.
            percent_encoded(&template.fill(facts, as_it_is), &mut text);
        }
        text
    }
}

impl HttpRequest {
    /// Everything that it says.
    pub(super) fn texts(&self) -> impl Iterator<Item = Option<&str>> {
        let headers = self.headers.iter();
        let headers = headers.flat_map(|(name, text)| [Some(&**name), Some(text.as_str())]);
        [Some(self.url.as_str()), self.body.as_deref()]
            .into_iter()
            .chain(headers)
    }
}

fn is_visible(text: &str) -> bool {
    !text.chars().any(char::is_control)
}

fn as_it_is(value: &str, text: &mut String) {
    text.push_str(value);
}

/// RFC 3986 section 2.3: everything but letters, digits and four signs.
fn percent_encoded(value: &str, text: &mut String) {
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
