//! Decodes text files as editors and spreadsheets save them.
//!
//! This crate knows encodings, line ends, `#` comments and times. It does no I/O, and it never
//! guesses an encoding.
//!
//! Start with [`decode`].

mod decode;
mod lines;
mod pem;
mod time;

pub use decode::{DecodeError, Encoding, decode, decode_lossy};
pub use lines::{comment_starts, lines};
pub use pem::{is_empty_bundle, is_inline_pem};
pub use time::WrittenTime;
