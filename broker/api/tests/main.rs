//! The integration tests of this crate, linked into one program.

mod api;
mod document;
mod reference;
