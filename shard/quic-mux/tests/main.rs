//! The integration tests of this crate, linked into one program.

mod flows;
mod streams;
