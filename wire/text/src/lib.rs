//! Decodes text files as editors and spreadsheets save them.
//!
//! This crate knows encodings and line ends. It does no I/O, knows no file format, and never
//! guesses an encoding: bytes that are neither UTF-8 nor marked as UTF-16 are an error.
//!
//! Start with [`decode`].

mod decode;

pub use decode::{DecodeError, decode};
