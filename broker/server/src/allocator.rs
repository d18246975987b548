//! The global allocator.

use mimalloc::MiMalloc;
use shard_uring::MeteredAllocator;

#[global_allocator]
static ALLOCATOR: MeteredAllocator<MiMalloc> = MeteredAllocator(MiMalloc);
