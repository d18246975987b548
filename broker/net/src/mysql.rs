//! Connections to `MySQL` and `MariaDB`.

use broker_values::Verify;
use mysql_async::{ClientIdentity, OptsBuilder, SslOpts};

use crate::SqlServer;
use crate::trust::{Trust, install_provider};

/// `mysql_async` 0.37 skips the host name check by looking for this word in the text of the error, where rustls no longer
/// writes it. rustls does quote the expected name in that error, and in no other, so the word is passed as that name.
const NAME_MISMATCH: &str = "NotValidForName";

/// The driver's options. Without `verify_hostname`, only the certificate chain is verified.
#[must_use]
pub fn options(server: &SqlServer, verify_hostname: bool) -> OptsBuilder {
    let (name, password) = server.login.parts();
    let database = Some(server.database.as_str()).filter(|name| !name.is_empty());
    let trust = server.trust.as_ref();
    OptsBuilder::default()
        .ip_or_hostname(server.host.as_str())
        .tcp_port(server.port)
        .user(name)
        .pass(password)
        .db_name(database)
        // Use the configured address even for a local server, not its Unix socket.
        .prefer_socket(false)
        .ssl_opts(trust.map(|trust| tls_options(trust, verify_hostname)))
}

fn tls_options(trust: &Trust, verify_hostname: bool) -> SslOpts {
    install_provider();
    let name = if verify_hostname {
        trust
            .server_name
            .as_ref()
            .map(|it| it.to_str().into_owned())
    } else {
        Some(NAME_MISMATCH.to_owned())
    };
    let certificates = trust.authorities.iter();
    let certificates = certificates.map(|it| it.as_ref().to_vec().into());
    let identity = trust.identity.as_ref().map(|it| {
        let [chain, key] = [&it.chain, &*it.key].map(|text| text.clone().into_bytes());
        ClientIdentity::new(chain.into(), key.into())
    });
    SslOpts::default()
        .with_client_identity(identity)
        .with_root_certs(certificates.collect())
        .with_disable_built_in_roots(true)
        .with_danger_skip_domain_validation(!verify_hostname)
        .with_danger_accept_invalid_certs(trust.verify == Verify::None)
        .with_danger_tls_hostname_override(name)
}
