//! The integration tests of this crate, linked into one program.
#![expect(
    clippy::duplicate_mod,
    reason = "the same tests run with and without a store"
)]

mod allocations;
mod conformance;
mod corpus;
mod engine;
// With a path, its modules are the files beside it: the same that `engine` has.
#[path = "engine/with_store.rs"]
mod engine_stored;
