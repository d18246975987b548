//! Whether somebody can be told: said when that changes, and not each time.

use core::fmt::Display;

use tracing::{info, warn};

/// What came of telling somebody the last time.
#[derive(Debug)]
pub(crate) struct Reach {
    /// Where he is.
    whom: String,
    is_lost: bool,
}

impl Reach {
    pub(crate) const fn new(whom: String) -> Self {
        Self {
            whom,
            is_lost: false,
        }
    }

    /// Notes what came of it now.
    pub(crate) fn note<E: Display>(&mut self, told: &Result<(), E>) {
        // The URL of a collector can have credentials.
        let whom = &broker_config::scrubbed(&self.whom);
        match told {
            Ok(()) if self.is_lost => info!(
                code = "monitoring_up",
                whom, "Export to a monitoring system has recovered"
            ),
            Err(error) if !self.is_lost => {
                warn!(code = "monitoring_down", whom, %error, "Could not export to a monitoring system");
            }
            Ok(()) | Err(_) => {}
        }
        self.is_lost = told.is_err();
    }
}
