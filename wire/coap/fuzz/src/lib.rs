//! The bodies of the fuzz targets, which `tests/corpus.rs` runs over the committed corpora, too.
//!
//! Each panics if a law of the codec does not hold.

mod message;
mod payload;

pub use message::message;
pub use payload::payload;
