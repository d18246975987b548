//! The STOMP 1.0 to 1.2 codec: bytes to frames and back.
//!
//! Decoding borrows from the input and copies only headers with escape sequences. No input panics,
//! and a frame that decodes encodes to one that decodes equal. Start with [`Frame::decode`].

mod decode;
mod frame;

pub use decode::{DecodeError, Decoded, Limits};
pub use frame::{Command, Frame, Header, Version};
