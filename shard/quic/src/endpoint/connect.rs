//! Outbound connections, for tests, load generation and bridges.

use std::net::SocketAddr;
use std::sync::Arc;

use quinn_proto::ClientConfig;
use wire_message::Instant;

use super::{Endpoint, UnsuitableTls};
use crate::connection::QuicKey;
use crate::tls::ClientTls;
use crate::tls::version::{VERSION_1, VERSION_2};

/// Why a connection attempt could not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// The port is 0, or the IP address is unspecified.
    #[error("the address is not a valid destination")]
    Address,
    /// The server name is neither a DNS name nor an IP address.
    #[error("the server's name is malformed")]
    ServerName,
}

/// Client configuration (trust anchors and identity), shared by many connections.
#[derive(Clone)]
pub struct QuicClient(ClientConfig);

impl QuicClient {
    /// Uses the trust anchors and certificates of `tls`. The ALPN protocol is always `mqtt`.
    ///
    /// # Errors
    ///
    /// [`UnsuitableTls`].
    pub fn new(tls: &rustls::ClientConfig) -> Result<Self, UnsuitableTls> {
        let mut config = ClientConfig::new(Arc::new(ClientTls::new(tls)?));
        config.version(VERSION_1);
        Ok(Self(config))
    }

    /// Selects QUIC version 2 (RFC 9369) instead of version 1.
    #[must_use]
    pub fn version_2(mut self) -> Self {
        self.0.version(VERSION_2);
        self
    }
}

impl Endpoint {
    /// Begins to connect; [`crate::Output::Established`] or [`crate::Output::Lost`] follows.
    ///
    /// # Errors
    ///
    /// [`ConnectError`].
    pub fn connect(
        &mut self,
        client: &QuicClient,
        server: SocketAddr,
        server_name: &str,
        now: Instant,
    ) -> Result<QuicKey, ConnectError> {
        let mut config = client.0.clone();
        config.transport_config(Arc::clone(&self.transport));
        let begun = self
            .router
            .connect(self.clock.system(now), config, server, server_name);
        let (handle, quic) = begun.map_err(|error| match error {
            quinn_proto::ConnectError::InvalidServerName(_) => ConnectError::ServerName,
            quinn_proto::ConnectError::InvalidRemoteAddress(_) => ConnectError::Address,
            quinn_proto::ConnectError::EndpointStopping
            | quinn_proto::ConnectError::CidsExhausted
            | quinn_proto::ConnectError::NoDefaultClientConfig
            | quinn_proto::ConnectError::UnsupportedVersion => {
                unreachable!(
                    "connection IDs cannot run out, and both versions are supported: {error}"
                )
            }
        })?;
        let key = self.insert_connection(handle, quic, now);
        self.queue(key);
        Ok(key)
    }
}
