//! The integration tests of this crate, linked into one program.

mod codecs;
mod interest;
mod link;
mod membership;
mod memory;
mod samples;
