//! Decodes text files as editors and spreadsheets save them.
//!
//! This crate knows encodings, line ends and `#` comments. It does no I/O and never
//! guesses an encoding: bytes that are neither UTF-8 nor marked as UTF-16 are an error.
//!
//! Start with [`decode`].

mod decode;
mod lines;
mod pem;

pub use decode::{DecodeError, decode};
pub use lines::{comment_starts, lines};
pub use pem::is_inline_pem;
