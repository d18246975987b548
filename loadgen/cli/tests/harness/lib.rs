//! What the tests of the binary share: brokers to talk to, a relay that does harm, and the program itself.
#![allow(
    dead_code,
    unreachable_pub,
    unused_imports,
    reason = "each test program uses a part"
)]

mod broker_in_memory;
mod observe;
mod program;
mod quic_broker;
mod real_broker;
mod relay;
mod serving_thread;

pub use broker_in_memory::{Identity, ServerTransport};
pub use observe::{free_address, scrape_until, stage, until, wait_for_stage};
pub use program::{Program, SHORT, loadgen, scratch, signal};
pub use relay::{Harm, Relay};

use std::net::SocketAddr;
use std::sync::Arc;

use real_broker::RealBroker;
use serving_thread::ServingThread;

/// A broker for one test.
pub enum Server {
    /// One thread of the test around the naive broker of `loadgen/work`.
    InMemory(ServingThread),
    /// The same behind QUIC.
    Quic(ServingThread),
    /// The broker that `SKEIN_BIN` names.
    Real(RealBroker),
}

impl Server {
    /// A broker that is naive and slow, and always there.
    pub fn in_memory() -> Self {
        Self::through(ServerTransport::default())
    }

    /// The same behind TLS, WebSocket, or both.
    pub fn through(transport: ServerTransport) -> Self {
        Self::InMemory(broker_in_memory::serve(transport))
    }

    /// The same behind QUIC, with the certificate and the rules of `tls`.
    pub fn quic(tls: Arc<rustls::ServerConfig>) -> Self {
        Self::Quic(quic_broker::serve(tls))
    }

    /// The broker that `SKEIN_BIN` names.
    pub fn real() -> Self {
        Self::Real(RealBroker::start(None))
    }

    /// The same, for clients that come over QUIC.
    pub fn real_quic(identity: &Identity) -> Self {
        Self::Real(RealBroker::start(Some(identity)))
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        match self {
            Self::InMemory(broker) | Self::Quic(broker) => broker.address(),
            Self::Real(broker) => broker.address(),
        }
    }

    /// Its process.
    pub fn pid(&self) -> u32 {
        match self {
            Self::InMemory(_) | Self::Quic(_) => std::process::id(),
            Self::Real(broker) => broker.pid(),
        }
    }
}
