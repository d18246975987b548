//! The integration tests of this crate, linked into one program.
#![expect(
    clippy::duplicate_mod,
    reason = "the same tests run with and without a store"
)]

mod allocations;
mod conformance;
mod corpus;
mod engine;
mod engine_stored;
