//! Parses named values from metrics endpoints, benchmark output and `/proc`.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Lines of a name and a number, separated by white space.
pub(crate) struct Metrics(pub(crate) String);

impl Metrics {
    /// Scrapes a Prometheus endpoint.
    pub(crate) fn scrape(address: SocketAddr) -> Result<Self> {
        let page = http(address, "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n");
        page.map(Self).context("scrape metrics")
    }

    /// Reads a file in `/proc`.
    pub(crate) fn read(path: &str) -> Result<Self> {
        let text = fs::read_to_string(path);
        text.map(Self).with_context(|| format!("read {path}"))
    }

    /// The number after `name`, which must include any labels or colon.
    pub(crate) fn value(&self, name: &str) -> Result<f64> {
        self.parse(name)
    }

    /// Converts a line such as `Slab: 12 kB` to bytes.
    pub(crate) fn bytes(&self, name: &str) -> Result<u64> {
        Ok(self.parse::<u64>(name)? * 1024)
    }

    fn parse<T: FromStr>(&self, name: &str) -> Result<T> {
        let mut lines = self.0.lines();
        let rest = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
        value.with_context(|| format!("there is no {name} value"))
    }
}

/// Sends an HTTP/1.0 request and returns the whole response.
pub(crate) fn http(address: SocketAddr, request: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    let status = page.lines().next().unwrap_or_default();
    ensure!(status.ends_with(" 200 OK"), "unexpected response: {status}");
    Ok(page)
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

    #[test]
    fn memory_is_read_in_bytes() {
        let rollup = Metrics("Rss:  9 kB\nAnonymous:  5124 kB\n".to_owned());
        assert_eq!(rollup.bytes("Anonymous:").ok(), Some(5124 * 1024));
        assert!(rollup.bytes("Slab:").is_err());
    }
}
