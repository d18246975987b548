//! Containers for a shard: generational slabs, a timing wheel and a bounded cache.
//!
//! A [`Slab`] key is a 32-bit index and a generation, so a stale key never finds another entry. A slab grows by pages,
//! without copying entries. The [`Wheel`] holds one small entry per timer and has no cancellation: the owner stores the
//! actual deadline and checks it when the timer fires.
//!
//! Neither reads a clock. Start with [`Slab::insert`] and [`Wheel::poll`].

mod key;
mod recent;
mod slab;
mod wheel;

pub use key::{ConnectionKey, Key, OfConnection, OfSession, SessionKey};
pub use recent::Recent;
pub use slab::Slab;
pub use wheel::Wheel;
