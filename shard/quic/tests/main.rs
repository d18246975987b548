//! The integration tests of this crate, linked into one program.

#[path = "harness/lib.rs"]
mod harness;

mod connections;
mod corpus;
mod head_of_line;
mod hellos;
mod link;
mod memory;
mod steering;
mod streams;
