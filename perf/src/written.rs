//! The store's write counters.

use std::net::SocketAddr;

use anyhow::Result;

use crate::metrics::Metrics;

/// Counters of the store, from its start on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct WriteStats {
    /// Groups of batches.
    pub(crate) groups: f64,
    /// Bytes that they added to the log.
    pub(crate) bytes: f64,
}

impl WriteStats {
    /// Scrapes the counters at `address`.
    ///
    /// # Errors
    ///
    /// If it does not answer, or has no store.
    pub(crate) fn ask(address: SocketAddr) -> Result<Self> {
        let metrics = Metrics::ask(address)?;
        Ok(Self {
            groups: metrics.value("skein_store_groups_total")?,
            bytes: metrics.value("skein_store_group_bytes_total")?,
        })
    }
}
