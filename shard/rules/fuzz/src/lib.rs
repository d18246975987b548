//! The bodies of the fuzz targets, which `tests/corpus.rs` also runs over the committed corpora.
//!
//! Each panics if a law of the language does not hold.

mod evaluate;
mod parse;

pub use evaluate::evaluate;
pub use parse::parse;
