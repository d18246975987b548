//! The bodies of the fuzz targets, which `tests/corpus.rs` runs over the committed corpora, too.
//!
//! Each panics if an invariant of the crate is violated.

mod client;
mod proxy;
mod server;

pub use client::client;
pub use proxy::proxy;
pub use server::server;
