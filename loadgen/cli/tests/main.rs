//! The integration tests of this crate, linked into one program.
#![expect(
    clippy::duplicate_mod,
    reason = "the same tests run against two brokers"
)]

mod memory_broker;
mod real_broker;
