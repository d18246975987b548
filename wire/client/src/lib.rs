//! The client side of MQTT as a state machine: bytes and times in, bytes and events out.
//!
//! It supports 3.1, 3.1.1 and 5.0, and handles packet ids, flow control, topic aliases, keep alive
//! and session resumption. A protocol violation by the broker is a [`ClientError`]. It opens no
//! socket and reads no clock: bridges, load generators, simulators and tests drive it.
//!
//! Start with [`Client::connect`] and [`Client::handle_input`].
//!
//! Invariants: an idle client is one small struct; nothing that the broker sends makes it panic
//! or grow beyond the limits it announced.

#![warn(clippy::indexing_slicing)]

mod aliases;
mod client;
mod error;
mod event;
mod inbound;
mod input;
mod keep_alive;
mod outbound;
mod request;
mod session;
mod settings;

pub use client::{Client, State};
pub use error::{ClientError, VerbError};
pub use event::{Delivery, Event};
pub use settings::{Acknowledge, Settings};
