//! The async runtime of a backend's thread.

use std::io;

use tokio::runtime::{Builder, Runtime};

/// Threads for name lookups. Full: the next lookup waits, up to its request's timeout.
pub(crate) const LOOKUP_THREADS_MAX: usize = 8;

pub(crate) fn build() -> io::Result<Runtime> {
    Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(LOOKUP_THREADS_MAX)
        .build()
}
