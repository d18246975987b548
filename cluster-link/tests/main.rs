//! The integration tests of this crate, linked into one program.

mod interest;
mod link;
mod membership;
mod memory;
mod samples;
