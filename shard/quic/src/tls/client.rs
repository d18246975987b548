//! Client-side TLS, for tests, load generation and bridges.

use std::sync::Arc;

use quinn_proto::ConnectError;
use quinn_proto::crypto::{ClientConfig, Session as QuicSession};
use quinn_proto::transport_parameters::TransportParameters;
use rustls::pki_types::ServerName;
use rustls::quic::{ClientConnection, Suite};

use super::parameters::encode;
use super::session::Session;
use super::version::rustls_version;
use super::{PROTOCOL, initial_suite};
use crate::UnsuitableTls;

pub(crate) struct ClientTls {
    config: Arc<rustls::ClientConfig>,
    suite: Suite,
}

impl ClientTls {
    pub(crate) fn new(config: &rustls::ClientConfig) -> Result<Self, UnsuitableTls> {
        let suite = initial_suite(config.crypto_provider()).ok_or(UnsuitableTls)?;
        let mut config = config.clone();
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Self {
            config: Arc::new(config),
            suite,
        })
    }
}

impl ClientConfig for ClientTls {
    fn start_session(
        self: Arc<Self>,
        version: u32,
        server_name: &str,
        parameters: &TransportParameters,
    ) -> Result<Box<dyn QuicSession>, ConnectError> {
        let version = rustls_version(version).ok_or(ConnectError::UnsupportedVersion)?;
        let invalid = || ConnectError::InvalidServerName(server_name.to_owned());
        let name = ServerName::try_from(server_name.to_owned()).map_err(|_| invalid())?;
        let parameters = encode(parameters, version);
        let client = ClientConnection::new(Arc::clone(&self.config), version, name, parameters)
            .map_err(|_| invalid())?;
        Ok(Box::new(Session::client(client, version, self.suite)))
    }
}
