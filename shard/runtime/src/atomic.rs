//! The atomics that `sleep_flag.rs` uses, re-exported so that its test can substitute those of loom.

pub(crate) use core::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
