//! The bodies of the fuzz targets, which `tests/corpus.rs` also runs over the committed corpora and mutations of them.

mod decoders;

pub use decoders::{avro, protobuf};
