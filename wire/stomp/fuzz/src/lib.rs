//! The body of the fuzz target, which the crate's tests also run over the committed corpus.

mod decode;

pub use decode::decode;
