//! Management API traffic during a measurement.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ureq::http::Request;

use super::background::Throughput;
use crate::metrics::{Metrics, http};

/// Interval between requests.
const INTERVAL: Duration = Duration::from_secs(1);

/// An API client. Metrics are served at the same address.
pub(super) struct ApiClient {
    api: SocketAddr,
}

impl ApiClient {
    /// The key: a name and its secret.
    pub(super) const KEY: &str = "perf:a-secret-of-this-run";

    /// Waits up to five seconds for the API, which opens after the MQTT listeners.
    pub(super) fn new(api: SocketAddr) -> Self {
        let start = Instant::now();
        while Metrics::scrape(api).is_err() && start.elapsed() < INTERVAL * 5 {
            thread::sleep(INTERVAL / 50);
        }
        Self { api }
    }

    /// Traces the packets of one pair of clients.
    pub(super) fn start_trace(&self) -> Result<()> {
        let trace = r#"{"name": "one", "type": "topic", "topic": "p2p/+/0"}"#;
        self.request("POST", "/trace", trace).map(drop)
    }

    /// Calls `step` once a second, with the number of that second.
    pub(super) fn repeat(
        &self,
        seconds: u32,
        step: fn(&Self, u32) -> Result<()>,
    ) -> Result<Throughput> {
        let start = Instant::now();
        for second in 0..seconds {
            step(self, second)?;
            thread::sleep((INTERVAL * (second + 1)).saturating_sub(start.elapsed()));
        }
        Ok(Throughput {
            per_s: f64::from(seconds) / start.elapsed().as_secs_f64(),
            failed: 0,
        })
    }

    pub(super) fn monitor(&self, _: u32) -> Result<()> {
        Metrics::scrape(self.api)?;
        self.request("GET", "/clients?limit=100", "").map(drop)
    }

    /// Changes a setting that every shard must apply.
    pub(super) fn change(&self, second: u32) -> Result<()> {
        let change = format!(r#"{{"mqtt.max_topic_levels": {}}}"#, 100 + second % 2);
        self.request("PUT", "/configs", &change).map(drop)
    }

    /// What the overview page polls, each every two seconds; the page itself asks for some less often.
    pub(super) fn poll(&self, second: u32) -> Result<()> {
        let paths = if second.is_multiple_of(2) {
            ["/monitor_current", "/prometheus/stats"]
        } else {
            ["/monitor?latest=3600", "/alarms"]
        };
        paths
            .into_iter()
            .try_for_each(|path| self.request("GET", path, "").map(drop))
    }

    fn request(&self, method: &str, path: &str, body: &str) -> Result<String> {
        let request = Request::builder()
            .method(method)
            .uri(format!("http://{}/api/v5{path}", self.api))
            .header(
                "authorization",
                format!("Basic {}", STANDARD.encode(Self::KEY)),
            )
            .header("content-type", "application/json");
        http(request.body(body)?)
    }
}
