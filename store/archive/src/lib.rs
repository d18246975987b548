//! A store serialized as one byte stream, for backup and transfer.
//!
//! [`export`] streams a [`store_model::Source`]. A [`Decoder`] verifies each record's own checksum and a running
//! one, so truncated, altered, missing or reordered data is an error. [`renumber`] shifts numbers for import into a
//! non-empty store. The crate's README describes the format.
//!
//! The crate has no I/O or database: `store/rocks` reads and writes the files. Start with [`Encoder`] and
//! [`Decoder`].

#![warn(clippy::indexing_slicing)]

mod attachment;
mod decode;
mod encode;
mod export;
mod header;
pub mod limits;
mod renumber;

pub use attachment::Attachment;
pub use decode::{ArchiveError, Decoder, Item};
pub use encode::Encoder;
pub use export::{ExportError, Exported, export, export_with};
pub use header::{ARCHIVE, FAMILIES, HEADER_BYTES, Header};
pub use renumber::renumber;
