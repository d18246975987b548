//! Write a plugin for the Skein MQTT broker.
//!
//! Write functions, name them in [`hooks!`] and in `plugin.json`, and build for `wasm32-unknown-unknown`.
//!
//! ```
//! use skein_plugin::{Message, Publish, hooks};
//!
//! fn drop_empty(message: &Message) -> Publish {
//!     if message.payload().is_empty() { Publish::Drop } else { Publish::Pass }
//! }
//!
//! hooks! { publish: drop_empty }
//! ```
//!
//! Each shard of a broker has an instance of its own, and an instance is replaced after a panic. So a static variable is
//! good for a cache, but not for state that must be complete.

#[doc(hidden)]
pub mod abi;
mod call;
mod host;

pub use call::{Access, Arguments, Client, Event, Login, Message, Output, Publish, Request};
pub use host::{Level, config, count, log, publish, setting};
