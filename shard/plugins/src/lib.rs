//! The sandbox that runs WebAssembly plugins.
//!
//! The control side builds a [`Plugin`] from a module and its [`PluginSettings`]. Shards call it through
//! [`shard_rules::Hook`]; authentication and authorization call it on other threads.
//!
//! Invariants:
//!
//! - A module reaches nothing but the functions in `abi.rs`: no clock, files or network.
//! - Every call ends within its fuel, and an instance stays within its memory limit.
//! - A call that fails has no effect on messages. An instance that has trapped is replaced before its next call.
//! - Each shard has an instance and an interpreter of its own, so it never waits for another thread.

pub mod limits;

mod abi;
mod counts;
mod hooks;
mod instance;
mod plugin;
mod suspensions;

pub use abi::{ABI_VERSION, LogLevel, LogLine};
pub use counts::Counts;
pub use hooks::{Access, Login, Request};
pub use plugin::{LoadError, Plugin, PluginSettings};
