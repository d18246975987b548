//! The integration tests of this crate, linked into one program.

mod bans;
mod control;
mod pages;
