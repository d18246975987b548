//! Servers outside of the process that know clients: who they are and what they may do.
//!
//! Each [`Backend`] has threads of its own, one for each question that may be out at once, so that one that
//! hangs takes nobody's time but theirs. Answers are remembered for a while; whoever does not answer is
//! left alone for a while. What to ask and what an answer means stands in `broker-access`.
//!
//! Invariant: whoever asks is answered exactly once, at the latest when his deadline and the backend's own
//! timeout are over.
//!
//! Start with `backend.rs`.

#![allow(
    clippy::disallowed_methods,
    reason = "drives I/O: sockets, and threads that wait for them"
)]

mod backend;
mod backends;
mod failure;
mod figures;
mod http;
mod jwks;
mod ldap;
mod line;
mod mongodb;
mod mysql;
mod postgresql;
mod redis;
mod service;
mod stream;
mod trust;

pub use backend::{Backend, BackendFigures, BackendSettings, Place, Question, Then};
pub use backends::Backends;
pub use http::agent;
pub use service::{
    LdapServer, Login, MongoServers, RedisServers, RedisTopology, Secrecy, Server, Service, Site,
};
pub use trust::{Trust, TrustError};
