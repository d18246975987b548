//! The MQTT-SN 1.2 codec: datagrams to packets and back.
//!
//! Start with [`Packet::decode`] and [`Packet::encode`]. Decoding borrows from the input.
//!
//! Invariants: no input panics; a packet that decodes encodes again, and decodes to an equal one.

#![warn(clippy::indexing_slicing)]

mod decode;
mod encode;
mod error;
mod packet;

pub use error::{DecodeError, EncodeError};
pub use packet::{Filter, Packet, Publish, Qos, ReturnCode, Topic, WillTopic};
