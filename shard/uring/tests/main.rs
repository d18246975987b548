//! The integration tests of this crate, linked into one program.

#[path = "harness/lib.rs"]
mod harness;

mod datagrams;
mod descriptors;
mod forbidden;
mod loopback;
mod threads;
