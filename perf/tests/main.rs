//! The integration tests of this crate, linked into one program.

mod command_line;
mod gate;
mod interrupt;
mod relay;
mod tune_host;
