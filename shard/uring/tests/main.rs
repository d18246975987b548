//! The integration tests of this crate, linked into one program.
#![expect(
    clippy::duplicate_mod,
    reason = "the same tests run with both backends"
)]

use shard_uring::IoBackend;

const BACKEND: IoBackend = IoBackend::IoUring;

#[path = "harness/lib.rs"]
mod harness;

mod datagrams;
mod descriptors;
mod forbidden;
mod loopback;
mod threads;

#[path = "."]
mod epoll {
    const BACKEND: super::IoBackend = super::IoBackend::Epoll;

    #[path = "harness/lib.rs"]
    mod harness;

    mod datagrams;
    mod descriptors;
    mod loopback;
    mod threads;
}
