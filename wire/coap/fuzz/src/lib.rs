//! The bodies of the fuzz targets, which `tests/corpus.rs` runs over the committed corpora, too.
//!
//! Each panics if an invariant of the codec is violated.

mod message;
mod payload;

pub use message::message;
pub use payload::payload;
