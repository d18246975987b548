//! Reads or creates the store's metadata at startup.

use store_model::{Family, FormatError, MetaKey, Number, Sink, Stored, format_bytes};
use thiserror::Error;
use wire_message::Seed;

use crate::Image;

/// Why a disk cannot be opened. It is unmodified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum OpenError {
    /// The store's format is unsupported.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// A record without which nothing can be read is damaged.
    #[error("metadata record {key:?} is damaged")]
    Meta {
        /// The record's key.
        key: MetaKey,
    },
}

/// The metadata that shards need at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened {
    /// For [`store_model::Numbers::new`].
    pub first: Number,
    /// The secret hash seed, chosen when the store was created.
    pub seed: Seed,
}

/// Writes the metadata of a new store.
pub(crate) fn create(seed: Seed, sink: &mut impl Sink) {
    sink.put(Family::Meta, MetaKey::Format.as_bytes(), &format_bytes());
    for (key, number) in [(MetaKey::Next, 1), (MetaKey::Seed, seed.0)] {
        sink.put(Family::Meta, key.as_bytes(), &key.value(number));
    }
}

/// Reads a numeric metadata record.
pub(crate) fn meta(image: &Image, key: MetaKey) -> Result<u64, OpenError> {
    let value = image.value(Family::Meta, key.as_bytes());
    let value = value.ok_or(OpenError::Meta { key })?;
    match Stored::decode(Family::Meta, key.as_bytes(), value) {
        Ok(Stored::Next(number)) => Ok(number.0),
        Ok(Stored::Seed(seed)) => Ok(seed),
        _ => Err(OpenError::Meta { key }),
    }
}
