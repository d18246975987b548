//! The bytes that Skein's stores have written since they started.

use anyhow::{Result, ensure};

use crate::fleet::threads::Threads;
use crate::metrics::Metrics;
use crate::process::Running;

/// The threads that flush memtables.
pub(crate) const FLUSH: &str = "rocksdb:high";

/// The threads that compact tables.
pub(crate) const COMPACTION: [&str; 2] = ["rocksdb:low", "store-reclaim"];

/// The WAL bytes of all nodes.
pub(crate) fn wal_bytes(nodes: &[Running]) -> Result<f64> {
    total(nodes, "skein_store_group_bytes_total")
}

/// The table bytes of all nodes. They must have one writer thread, because the threads of subcompactions exit.
pub(crate) fn table_bytes(nodes: &[Running]) -> Result<f64> {
    let pids: Vec<_> = nodes.iter().flat_map(Running::pids).collect();
    let (threads, mut bytes) = (Threads::read(&pids), 0.0);
    for pool in COMPACTION.into_iter().chain([FLUSH]) {
        let ids = threads.ids(pool);
        ensure!(!ids.is_empty(), "the broker has no thread named {pool}");
        for id in ids {
            let id = id.display();
            bytes += Metrics::read(&format!("/proc/{id}/task/{id}/io"))?.value("wchar:")?;
        }
    }
    Ok(bytes)
}

/// The sum of a metric over all nodes.
pub(crate) fn total(nodes: &[Running], metric: &str) -> Result<f64> {
    nodes.iter().map(|node| node.metric(metric)).sum()
}
