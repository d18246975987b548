//! The bytes that Skein's stores have written since they started.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use loadgen_report::units::float;
use procfs_core::FromRead;
use procfs_core::process::Io;

use crate::fleet::threads::Threads;
use crate::interrupt::Interrupt;
use crate::process::Running;

/// The metric that counts a store's WAL bytes.
pub(crate) const WAL_BYTES: &str = "skein_store_group_bytes_total";

/// The threads that flush memtables.
pub(crate) const FLUSH: &str = "rocksdb:high";

/// The threads that compact tables.
pub(crate) const COMPACTION: [&str; 2] = ["rocksdb:low", "store-reclaim"];

/// Time without table writes after which flushes and compactions count as complete.
const QUIET_TIME: Duration = Duration::from_secs(2);
const QUIET_TIMEOUT: Duration = Duration::from_mins(10);

/// The WAL bytes of all nodes.
pub(crate) fn wal_bytes(nodes: &[Running]) -> Result<f64> {
    total(nodes, WAL_BYTES)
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
            bytes += float(Io::from_file(format!("/proc/{id}/task/{id}/io"))?.wchar);
        }
    }
    Ok(bytes)
}

/// Waits until the nodes have stopped writing tables.
pub(crate) fn await_compactions(nodes: &[Running], interrupt: &Interrupt) -> Result<()> {
    let (mut last, mut since) = (0.0, Instant::now());
    interrupt.wait_for("compactions", QUIET_TIMEOUT, || {
        let bytes = table_bytes(nodes)?;
        if bytes > last {
            (last, since) = (bytes, Instant::now());
        }
        Ok((since.elapsed() >= QUIET_TIME).then_some(()))
    })
}

/// The sum of a metric over all nodes.
pub(crate) fn total(nodes: &[Running], metric: &str) -> Result<f64> {
    nodes.iter().map(|node| node.metric(metric)).sum()
}
