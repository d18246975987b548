//! Logs export failures and recoveries once per change of state.

use core::fmt::Display;

use tracing::{info, warn};

/// Whether the last export to an endpoint failed.
#[derive(Debug)]
pub(crate) struct Health {
    endpoint: String,
    is_down: bool,
}

impl Health {
    pub(crate) const fn new(endpoint: String) -> Self {
        Self {
            endpoint,
            is_down: false,
        }
    }

    /// Records the result of an export.
    pub(crate) fn record<E: Display>(&mut self, result: &Result<(), E>) {
        // The URL of a collector can have credentials.
        let endpoint = &broker_config::scrubbed(&self.endpoint);
        match result {
            Ok(()) if self.is_down => info!(
                code = "monitoring_up",
                whom = endpoint,
                "Export to a monitoring system has recovered"
            ),
            Err(error) if !self.is_down => {
                warn!(code = "monitoring_down", whom = endpoint, %error, "Could not export to a monitoring system");
            }
            Ok(()) | Err(_) => {}
        }
        self.is_down = result.is_err();
    }
}
