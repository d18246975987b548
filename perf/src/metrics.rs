//! Scraping of the broker's metrics.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// Read timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends an HTTP/1.0 request and returns the whole response.
///
/// # Errors
///
/// If the request fails or the status is not 200.
pub(crate) fn ask(address: SocketAddr, request: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    let status = page.lines().next().unwrap_or_default();
    ensure!(status.ends_with(" 200 OK"), "the answer is: {status}");
    Ok(page)
}

/// Metrics in the Prometheus text format.
pub(crate) struct Metrics(String);

impl Metrics {
    /// Scrapes the metrics at `address`.
    ///
    /// # Errors
    ///
    /// If it does not answer.
    pub(crate) fn ask(address: SocketAddr) -> Result<Self> {
        let page = ask(address, "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n");
        page.map(Self).context("ask for metrics")
    }

    /// The value of a metric without labels.
    ///
    /// # Errors
    ///
    /// If there is none of this name.
    pub(crate) fn value(&self, name: &str) -> Result<f64> {
        let mut lines = self.0.lines();
        let found = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = found.and_then(|text| text.trim().parse().ok());
        value.with_context(|| format!("the broker's metrics have no {name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_found_by_the_whole_name() {
        let page = "HTTP/1.0 200 OK\r\n\r\n# TYPE skein_store_groups_total counter\n\
                    skein_store_groups_total_more 1\nskein_store_groups_total 7\n";
        let metrics = Metrics(page.to_owned());
        let groups = metrics.value("skein_store_groups_total");
        assert_eq!(groups.ok(), Some(7.0));
        let error = metrics.value("skein_store").unwrap_err();
        assert!(error.to_string().contains("no skein_store"), "{error}");
    }
}
