//! Validates CORS and telemetry settings.

use wire_message::FilterRef;

use super::{Findings, has_port};
use crate::Config;
use crate::value::literal;

/// Maximum trace topics. Each uses one of the packet trace slots that operators also need.
const TRACE_TOPICS_MAX: usize = 4;

pub(super) fn check(config: &Config, findings: &mut Findings<'_>) {
    let mut origins = config.api.allowed_origins.0.iter();
    if let Some(origin) = origins.find(|origin| !is_origin(origin)) {
        let origin = literal(origin);
        let problem = format!(
            "contains {origin}, which is not an origin such as `https://dashboard.example.org`"
        );
        findings.add("api.allowed_origins", &problem);
    }
    if !has_port(&config.statsd.server) {
        findings.add(
            "statsd.server",
            "must be a host name or an address, with a port",
        );
    }
    let topics = &config.opentelemetry.trace_topics.0;
    if topics.len() > TRACE_TOPICS_MAX {
        let problem = format!("has more than {TRACE_TOPICS_MAX} entries");
        findings.add("opentelemetry.trace_topics", &problem);
    }
    if let Some(text) = topics.iter().find(|text| FilterRef::new(text).is_err()) {
        let problem = format!(
            "contains {}, which is not a valid topic filter",
            literal(text)
        );
        findings.add("opentelemetry.trace_topics", &problem);
    }
    let endpoint = &config.opentelemetry.endpoint;
    if !["http://", "https://"]
        .iter()
        .any(|it| endpoint.starts_with(it))
    {
        let problem = "must begin with `http://` or `https://`";
        findings.add("opentelemetry.endpoint", problem);
    }
}

/// Whether `text` is a serialized origin: lower case, without a path or a default port.
fn is_origin(text: &str) -> bool {
    let (host, default_port) = match (text.strip_prefix("http://"), text.strip_prefix("https://")) {
        (Some(host), _) => (host, ":80"),
        (_, Some(host)) => (host, ":443"),
        _ => return false,
    };
    let fits =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-:[]".contains(&byte);
    !host.is_empty() && host.bytes().all(fits) && !host.ends_with(default_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_written_as_browsers_do() {
        for text in [
            "https://a.example.org",
            "http://127.0.0.1:3000",
            "http://[::1]:80000",
        ] {
            assert!(is_origin(text), "{text}");
        }
        for text in [
            "*",
            "null",
            "a.example.org",
            "https://",
            "https://a.example.org/",
            "https://A.example.org",
            "https://a.example.org:443",
            "http://a:80",
            "https://*.example.org",
        ] {
            assert!(!is_origin(text), "{text}");
        }
    }
}
