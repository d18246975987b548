//! The integration tests of this crate, linked into one program.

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

/// What `src/sleep_flag.rs` finds at `crate::atomic`.
mod atomic {
    pub(crate) use loom::sync::atomic::{AtomicBool, Ordering, fence};
}
