//! Per-handshake rustls hooks that capture values which are unavailable afterwards.

use std::sync::{Arc, OnceLock};

use rustls::KeyLog;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::certificates::Certificates;
use crate::secret::Secret;

/// Selects the server certificate, and captures the SNI name and the traffic secrets.
#[derive(Debug)]
pub(crate) struct HandshakeHooks {
    certificates: Arc<Certificates>,
    server_name: OnceLock<Box<str>>,
    client_secret: OnceLock<Secret>,
    server_secret: OnceLock<Secret>,
}

impl HandshakeHooks {
    pub(crate) const fn new(certificates: Arc<Certificates>) -> Self {
        Self {
            certificates,
            server_name: OnceLock::new(),
            client_secret: OnceLock::new(),
            server_secret: OnceLock::new(),
        }
    }

    pub(crate) fn server_name(&self) -> Option<Box<str>> {
        self.server_name.get().cloned()
    }

    /// The traffic secret of the client, if the version has one.
    pub(crate) fn client_secret(&self) -> Option<Secret> {
        self.client_secret.get().cloned()
    }

    /// The traffic secret of the server, if the version has one.
    pub(crate) fn server_secret(&self) -> Option<Secret> {
        self.server_secret.get().cloned()
    }

    fn slot(&self, label: &str) -> Option<&OnceLock<Secret>> {
        match label {
            "CLIENT_TRAFFIC_SECRET_0" => Some(&self.client_secret),
            "SERVER_TRAFFIC_SECRET_0" => Some(&self.server_secret),
            _ => None,
        }
    }
}

impl ResolvesServerCert for HandshakeHooks {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if let Some(name) = hello.server_name() {
            self.server_name.get_or_init(|| name.into());
        }
        self.certificates
            .choose(hello.server_name(), hello.signature_schemes())
    }
}

/// Captures the secrets for this connection's record layer only. Nothing is logged.
impl KeyLog for HandshakeHooks {
    fn will_log(&self, label: &str) -> bool {
        self.slot(label).is_some()
    }

    fn log(&self, label: &str, _client_random: &[u8], secret: &[u8]) {
        if let (Some(slot), Some(secret)) = (self.slot(label), Secret::new(secret)) {
            slot.get_or_init(|| secret);
        }
    }
}
