//! Collects the client's address and identity from the transport layers.

use std::net::SocketAddr;
use std::sync::Arc;

use shard_engine::{Certificate, RefusalCause, TlsSuite, TransportInfo};
use shard_tls::{ChainSerials, ClientCertificate, Peer};
use wire_framing::{ProxyAddresses, ProxyHeader, Upgrade};

use super::{CertificateName, Transport, TransportSettings};
use crate::limits::{ALTERNATIVE_NAME_BYTES_MAX, ALTERNATIVE_NAMES_MAX};

/// Maximum length of an MQTT string.
const NAME_BYTES_MAX: usize = 65_535;

/// What is known about a connection before its first MQTT bytes.
#[derive(Default)]
pub(super) struct Opening {
    info: TransportInfo,
    /// Why a layer has ended the connection.
    pub(super) failure: Option<(RefusalCause, String)>,
    /// What to report if the client leaves now. `None` between handshakes, which is when health checks leave.
    unfinished: Option<&'static str>,
}

impl Transport {
    /// Takes the collected information, which is complete when the first MQTT bytes arrive. Later calls return `None`.
    pub(crate) fn take_info(&mut self) -> Option<TransportInfo> {
        self.opening.take().map(|opening| opening.info)
    }

    /// The address that a trusted proxy has reported, until [`Self::take_info`].
    pub(crate) fn forwarded_peer(&self) -> Option<SocketAddr> {
        self.opening.as_ref()?.info.peer
    }

    /// Why a connection that ends now did not get as far as MQTT, if a handshake is to blame.
    pub(crate) fn take_refusal(&mut self) -> Option<(RefusalCause, String)> {
        let is_denied = self.is_denied();
        let opening = self.opening.as_mut()?;
        let denied = || is_denied.then(|| (RefusalCause::AddressDenied, String::new()));
        let aborted = || Some((RefusalCause::Aborted, opening.unfinished?.to_owned()));
        opening.failure.take().or_else(denied).or_else(aborted)
    }

    pub(super) fn set_unfinished(&mut self, detail: Option<&'static str>) {
        if let Some(opening) = &mut self.opening {
            opening.unfinished = detail;
        }
    }

    pub(super) fn record_proxy_header(&mut self, header: &ProxyHeader<'_>) {
        self.set_unfinished(None);
        if let ProxyAddresses::Internet { source, .. } = header.addresses {
            self.record_address(source);
        }
        let tls = header.tls.filter(|tls| tls.certificate_verified);
        if let Some(name) = tls.and_then(|tls| tls.common_name) {
            let name = |wanted| (wanted == CertificateName::CommonName).then(|| name.to_owned());
            self.record_identity(self.settings.build_info(name, Vec::new()));
        }
    }

    pub(super) fn record_tls_peer(&mut self, peer: &Peer) {
        self.set_unfinished(None);
        if let Some(identity) = &peer.identity {
            self.record_identity(self.settings.psk_info(identity));
        }
        if let Some(certificate) = &peer.certificate {
            self.record_identity(self.settings.certificate_info(certificate));
            self.serials = self.settings.serials(certificate);
        }
        self.update_info(|info| info.tls = TlsSuite::named(peer.suite));
    }

    /// Records whether a WebSocket upgrade is cross-origin, and the client address forwarded by a trusted proxy. The
    /// port is 0 if the proxy omits it.
    pub(super) fn record_upgrade(&mut self, upgrade: Upgrade) {
        self.set_unfinished(None);
        if upgrade.is_foreign {
            self.update_info(|info| info.is_foreign = true);
        }
        if let Some(address) = upgrade.address {
            let peer = SocketAddr::new(address, upgrade.port.unwrap_or(0));
            self.record_address(peer);
        }
    }

    /// Records the client's address and checks it against the access rules.
    fn record_address(&mut self, peer: SocketAddr) {
        self.admitted = self.settings.access.admit(peer.ip());
        self.update_info(|info| info.peer = Some(peer));
    }

    /// Records the certificate, and the user name and client ID derived from it.
    fn record_identity(&mut self, identity: TransportInfo) {
        self.update_info(|info| {
            info.username = identity.username.or(info.username.take());
            info.client_id = identity.client_id.or(info.client_id.take());
            info.certificate = identity.certificate;
        });
    }

    pub(super) fn update_info(&mut self, change: impl FnOnce(&mut TransportInfo)) {
        if let Some(opening) = &mut self.opening {
            change(&mut opening.info);
        }
    }
}

impl TransportSettings {
    /// Derives a client's identity from its PSK identity.
    pub(crate) fn psk_info(&self, identity: &str) -> TransportInfo {
        let name = |wanted| (wanted == CertificateName::CommonName).then(|| identity.to_owned());
        self.build_info(name, Vec::new())
    }

    /// Derives a client's identity from its certificate.
    pub(crate) fn certificate_info(&self, certificate: &ClientCertificate) -> TransportInfo {
        let others = certificate.alternative_names();
        self.build_info(|wanted| read(certificate, wanted), others)
    }

    /// What a connection keeps of its certificate chain.
    pub(crate) fn serials(&self, certificate: &ClientCertificate) -> ChainSerials {
        let tls = self.tls.as_ref();
        tls.map_or_default(|it| ChainSerials::new(certificate, &it.current()))
    }

    fn build_info(
        &self,
        lookup: impl Fn(CertificateName) -> Option<String>,
        alternative_names: Vec<String>,
    ) -> TransportInfo {
        let read = |wanted: Option<CertificateName>| {
            let name = wanted.and_then(&lookup)?;
            is_valid(&name).then(|| name.into_boxed_str())
        };
        let field = |wanted| lookup(wanted).unwrap_or_default().into_boxed_str();
        TransportInfo {
            username: read(self.username),
            client_id: read(self.client_id),
            certificate: Some(Arc::new(Certificate {
                common_name: field(CertificateName::CommonName),
                subject: field(CertificateName::Subject),
                alternative_names: usable_names(alternative_names),
                fingerprint: field(CertificateName::Fingerprint),
            })),
            ..TransportInfo::default()
        }
    }
}

fn read(certificate: &ClientCertificate, wanted: CertificateName) -> Option<String> {
    match wanted {
        CertificateName::AlternativeName => certificate.alternative_names().into_iter().next(),
        CertificateName::CommonName => certificate.subject_name(),
        CertificateName::Fingerprint => Some(hex::encode(certificate.fingerprint())),
        CertificateName::Subject => certificate.subject(),
    }
}

/// Selects the alternative names that expressions can use. They see a comma-separated list, so names with commas are
/// dropped.
fn usable_names(names: Vec<String>) -> Box<[Box<str>]> {
    let is_usable = |name: &String| {
        is_valid(name) && name.len() <= ALTERNATIVE_NAME_BYTES_MAX && !name.contains(',')
    };
    let names = names.into_iter().filter(is_usable);
    let names = names.take(ALTERNATIVE_NAMES_MAX);
    names.map(String::into_boxed_str).collect()
}

/// Whether `name` is a valid, non-empty MQTT string.
fn is_valid(name: &str) -> bool {
    !name.is_empty() && name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternative_names_are_bounded_and_contain_no_commas() {
        let long = "x".repeat(ALTERNATIVE_NAME_BYTES_MAX + 1);
        let mut names = vec![long, "http://a/,b".to_owned(), String::new()];
        names.extend((0..100).map(|number| format!("{number}.example")));
        let kept = usable_names(names);
        assert_eq!(kept.len(), ALTERNATIVE_NAMES_MAX);
        assert_eq!(&*kept[0], "0.example");
    }
}
