//! The integration tests of this crate, linked into one program.

mod corpus;
mod injection;
mod semantics;
