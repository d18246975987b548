//! The integration tests of this crate, linked into one program.

mod config_commands;
mod data_commands;
