//! The integration tests of this crate, linked into one program.
#![expect(
    clippy::duplicate_mod,
    reason = "the same tests run with both I/O backends"
)]

use shard_runtime::IoBackend;

const BACKEND: IoBackend = IoBackend::IoUring;

#[path = "harness/lib.rs"]
mod harness;

mod lifecycle;
mod listeners;
mod persistence;
mod quic;
mod sleep_flag;
mod storm;
mod traffic;
mod web_socket;

#[path = "."]
mod epoll {
    const BACKEND: super::IoBackend = super::IoBackend::Epoll;

    #[path = "harness/lib.rs"]
    mod harness;

    mod lifecycle;
    mod listeners;
    mod persistence;
    mod quic;
    mod storm;
    mod traffic;
    mod web_socket;
}

/// Substitutes loom's atomics in `src/sleep_flag.rs`.
mod atomic {
    pub(crate) use loom::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
}
