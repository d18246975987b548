//! Broker extensions: WebAssembly plugins and ExHook servers.
//!
//! [`Plugins::compile`] turns a configuration into immutable [`Extensions`], and [`Plugins::apply`] activates them.
//! The configuration names each [`Package`] by its checksum; a node that lacks one fetches it from its peers.
//!
//! Invariants:
//!
//! - A package is read in memory and stored as one file. No path in it is ever used as a path.
//! - A configuration is applied atomically, so a plugin is never missing from the chain for a moment.
//! - Hooks are called in the order of the configuration: all plugins, then all ExHook servers.

#![allow(
    clippy::disallowed_methods,
    reason = "drives I/O: files, gRPC, wall time"
)]

pub mod limits;

mod chain;
mod entry;
mod executor;
mod exhook;
mod extensions;
mod fetch;
mod folder;
mod manifest;
mod metrics;
mod monitor;
mod package;
mod plugins;
mod schema;
mod template;

pub use entry::{FailedAction, PluginEntry};
pub use exhook::{CallCounts, Reconnect, Server, ServerSettings, ServerStatus};
pub use extensions::{Extensions, Installed};
pub use fetch::PACKAGES_PATH;
pub use folder::Folder;
pub use manifest::{Hooks, Manifest};
pub use package::{FILES, Package, PackageError, checksum};
pub use plugins::Plugins;
pub use template::template;
