//! Parses named values from metrics endpoints and benchmark output.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use ureq::http::Request;
use ureq::{Agent, AsSendBody};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Lines of a name and a number, separated by white space.
pub(crate) struct Metrics(pub(crate) String);

impl Metrics {
    /// Scrapes a Prometheus endpoint.
    pub(crate) fn scrape(address: SocketAddr) -> Result<Self> {
        let page = http(Request::get(format!("http://{address}/metrics")).body(())?);
        page.map(Self).context("scrape metrics")
    }

    /// The number after `name`, which must include any labels.
    pub(crate) fn value(&self, name: &str) -> Result<f64> {
        let mut lines = self.0.lines();
        let rest = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
        value.with_context(|| format!("there is no {name} value"))
    }
}

/// Sends a request on a new connection, and returns the body of a successful response.
pub(crate) fn http(request: Request<impl AsSendBody>) -> Result<String> {
    let config = Agent::config_builder().proxy(None);
    let config = config.timeout_global(Some(RESPONSE_TIMEOUT)).build();
    Ok(config
        .new_agent()
        .run(request)?
        .body_mut()
        .read_to_string()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_found_by_the_whole_name() {
        let page = "# TYPE skein_store_groups_total counter\n\
                    skein_store_groups_total_more 1\nskein_store_groups_total 7\n";
        let metrics = Metrics(page.to_owned());
        let groups = metrics.value("skein_store_groups_total");
        assert_eq!(groups.ok(), Some(7.0));
        let error = metrics.value("skein_store").unwrap_err();
        assert!(error.to_string().contains("no skein_store"), "{error}");
    }
}
