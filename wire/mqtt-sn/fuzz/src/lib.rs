//! The bodies of the fuzz targets, which `tests/corpus.rs` runs over the committed corpora, too.
//!
//! Each panics if an invariant of the codec is violated.

mod decode;

pub use decode::decode;
