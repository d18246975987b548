//! `prometheus`: metrics for Prometheus.

use crate::field::section;

section! {
    /// What Prometheus scrapes from `/metrics` and `/api/v5/prometheus`.
    pub struct PrometheusConfig {
        /// Serve EMQX's metric names (`emqx_*`) in addition to Skein's.
        emqx_names: bool = "false",
        /// Require an API key for scraping, except from the addresses in `api.metrics_without_key`.
        enable_basic_auth: bool = "true",
    }
}
