//! The integration tests of this crate, linked into one program.
#![expect(
    clippy::duplicate_mod,
    reason = "the same tests run with and without a store"
)]

mod allocations;
mod conformance;
mod corpus;
mod engine;
// The path makes it share the module files of `engine`.
#[path = "engine/with_store.rs"]
mod engine_stored;
