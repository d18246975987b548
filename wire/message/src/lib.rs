//! Types that all Skein crates share: messages, topics, identifiers and times.
//!
//! Values are validated on construction: a [`TopicRef`] or [`FilterRef`] always obeys MQTT section
//! 4.7, and a [`Message`] is immutable. Nothing here reads a clock or does I/O. Packet encoding is
//! in `wire/mqtt`.
//!
//! Start with [`Message`], then [`FilterRef::matches`].

#![warn(clippy::indexing_slicing)]

mod append;
mod client_id;
mod expiry;
mod filter_target;
mod instant;
mod map;
mod message;
mod placement;
mod provenance;
mod qos;
mod shard_id;
mod text;
mod topic_filter;
mod topic_name;

pub use append::{COPIED_AT_ONCE, append};
pub use client_id::ClientId;
pub use expiry::Expiry;
pub use filter_target::{FilterTarget, ShareGroup};
pub use instant::Instant;
pub use map::{Map, Seed, Table};
pub use message::{Message, MessageRef, PublisherId};
pub use placement::Placement;
pub use provenance::{Provenance, PublisherNames, Serial};
pub use qos::Qos;
pub use shard_id::{SHARDS_MAX, ShardId, ShardSet};
pub use text::{TextError, check_lenient_text, check_text};
pub use topic_filter::{FilterError, FilterRef, TopicFilter};
pub use topic_name::{TopicError, TopicName, TopicRef};
