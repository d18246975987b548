//! CoAP messages, block options and link format, and the payload formats of `LwM2M`.
//!
//! Start with [`Message::decode`] and [`Message::encode`], and [`lwm2m::decode`] for payloads.
//! Retransmission, deduplication and reassembly need state and are not here.
//!
//! Invariants: no input panics; a message that decodes encodes to the same bytes.

#![warn(clippy::indexing_slicing)]

mod block;
mod code;
pub mod limits;
pub mod link;
pub mod lwm2m;
mod message;
pub mod option;

pub use block::Block;
pub use code::Code;
pub use message::{DecodeError, Kind, Message, Token};
