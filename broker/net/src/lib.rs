//! Outgoing connections: TLS, HTTP and databases.
//!
//! This crate connects and logs in. Callers own requests, overall timeouts and retries. A caller that gives up an SQL
//! request closes its session with `close`, which ends the request on the server.
//!
//! Invariants:
//!
//! - A connection that has a [`Trust`] never falls back to plain text.
//! - By default, neither a redirect nor a proxy environment variable diverts an HTTP request.

pub mod dial;
pub mod http;
#[cfg(feature = "databases")]
pub mod mongodb;
#[cfg(feature = "databases")]
pub mod mysql;
#[cfg(feature = "databases")]
pub mod postgresql;
#[cfg(feature = "databases")]
pub mod redis;

mod describe;
mod hold;
mod server;
mod trust;

pub use describe::describe;
pub use hold::{check_outbound, hold_outbound};
pub use server::{CANCEL_TIMEOUT, Login, SqlServer};
pub use trust::{Trust, TrustError};
