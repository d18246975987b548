//! Blocking HTTP, for commands and threads without an async runtime.

use ureq::Agent;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

use crate::trust::{Identity, Trust, install_provider};

/// Builds a blocking client that always verifies servers against `trust` and keeps up to `connections` idle connections.
///
/// It does not follow redirects, and returns error statuses as ordinary responses.
#[must_use]
pub fn agent(trust: &Trust, connections: usize) -> Agent {
    let certificates = trust.authorities.iter();
    let certificates = certificates.map(|it| Certificate::from_der(it).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::from(certificates))
        .client_cert(trust.identity.as_ref().and_then(client_certificate))
        .unversioned_rustls_crypto_provider(install_provider())
        .build();
    let config = Agent::config_builder()
        .tls_config(tls)
        .http_status_as_error(false)
        // Neither a redirect nor a proxy environment variable may divert a request.
        .max_redirects(0)
        .max_redirects_will_error(false)
        .proxy(None)
        .user_agent("skein")
        .max_idle_connections(connections)
        .max_idle_connections_per_host(connections);
    config.build().new_agent()
}

/// Converts the client certificate and key for `ureq`.
fn client_certificate(identity: &Identity) -> Option<ClientCert> {
    let (chain, _) = identity.read()?;
    let chain = chain.iter().map(|it| Certificate::from_der(it).to_owned());
    let key = PrivateKey::from_pem(identity.key.as_bytes()).ok()?;
    Some(ClientCert::new_with_certs(&chain.collect::<Vec<_>>(), key))
}
