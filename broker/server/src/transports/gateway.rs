//! The gateway of a listener, with DTLS that follows the listener's certificate files.

use std::sync::Arc;

use broker_config::Listener;
use shard_runtime::{GatewayTransport, SharedDtls};
use shard_tls::{DtlsAcceptor, TlsAcceptor, TlsSettingsError};

use super::{Certificates, Watched};

impl Certificates {
    /// The gateway of a listener whose files, if it has any, are watched already.
    pub(super) fn gateway(&self, listener: &Listener) -> anyhow::Result<Option<GatewayTransport>> {
        let watched = self.of(&listener.to_string());
        let dtls = watched.and_then(|watched| watched.dtls.clone());
        let gateway = listener.gateway.as_ref();
        gateway
            .map(|it| crate::gateways::transport(it, dtls))
            .transpose()
    }
}

impl Watched {
    /// Builds a DTLS acceptor from the same files.
    pub(super) fn read_dtls(&self) -> Result<SharedDtls, TlsSettingsError> {
        let tls = TlsAcceptor::clone(&self.tls.current());
        let acceptor = Arc::new(DtlsAcceptor::new(&self.settings, tls)?);
        Ok(Arc::new(acceptor.into()))
    }

    /// Rebuilds the DTLS acceptor, if any, to match `tls`.
    pub(super) fn renew_dtls(&self, tls: TlsAcceptor) -> Result<TlsAcceptor, TlsSettingsError> {
        if let Some(dtls) = &self.dtls {
            dtls.store(Arc::new(DtlsAcceptor::new(&self.settings, tls.clone())?));
        }
        Ok(tls)
    }
}
