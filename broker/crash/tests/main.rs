//! The integration tests of this crate, linked into one program.

mod cluster;
mod crash;
