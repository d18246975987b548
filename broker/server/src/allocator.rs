//! The global allocator.

use mimalloc::MiMalloc;
use shard_uring::MeteredAllocator;

#[global_allocator]
static ALLOCATOR: MeteredAllocator<MiMalloc> = MeteredAllocator(MiMalloc);

/// Disables transparent huge pages.
///
/// With them a few bytes can occupy two megabytes, and they do not make the broker faster.
pub(crate) fn use_small_pages() {
    // Fails only on very old kernels, at the cost of some memory.
    let _ = nix::sys::prctl::set_thp_disable(true);
}
