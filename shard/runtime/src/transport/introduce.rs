//! What the layers find out about the client.

use std::net::SocketAddr;
use std::sync::Arc;

use shard_engine::{Certificate, TlsSuite, TransportInfo};
use shard_tls::{ClientCertificate, Peer};
use wire_framing::{ProxyAddresses, ProxyHeader, Upgrade};

use super::{CertificateName, Transport, TransportSettings};
use crate::limits::{ALTERNATIVE_NAME_BYTES_MAX, ALTERNATIVE_NAMES_MAX};

/// Longest name that MQTT can carry, bytes.
const NAME_BYTES_MAX: usize = 65_535;

impl Transport {
    /// Who the client is, once: as soon as its first MQTT comes, nothing more will be found out.
    pub(crate) fn take_introduction(&mut self) -> Option<TransportInfo> {
        self.introduction.take().map(|introduction| *introduction)
    }

    pub(super) fn introduce_proxied(&mut self, header: &ProxyHeader<'_>) {
        if let ProxyAddresses::Internet { source, .. } = header.addresses {
            self.locate(source);
        }
        let tls = header.tls.filter(|tls| tls.certificate_verified);
        if let Some(name) = tls.and_then(|tls| tls.common_name) {
            let name = |wanted| (wanted == CertificateName::CommonName).then(|| name.to_owned());
            self.introduce_named(self.settings.introduction(name, Vec::new()));
        }
    }

    pub(super) fn introduce_certified(&mut self, peer: &Peer) {
        if let Some(identity) = &peer.identity {
            self.introduce_named(self.settings.introduce_identity(identity));
        }
        if let Some(certificate) = &peer.certificate {
            self.introduce_named(self.settings.introduce(certificate));
        }
        self.note(|introduction| introduction.tls = TlsSuite::named(peer.suite));
    }

    /// What a client's request for a WebSocket tells: the address, if a trusted proxy speaks for it, whose port is 0 if the proxy
    /// does not tell; and whether it is a page from elsewhere.
    pub(super) fn introduce_upgraded(&mut self, upgrade: Upgrade) {
        if upgrade.is_foreign {
            self.note(|introduction| introduction.is_foreign = true);
        }
        if let Some(address) = upgrade.address {
            let peer = SocketAddr::new(address, upgrade.port.unwrap_or(0));
            self.locate(peer);
        }
    }

    /// Notes where the client is.
    fn locate(&mut self, peer: SocketAddr) {
        self.admitted = self.settings.access.admit(peer.ip());
        self.note(|introduction| introduction.peer = Some(peer));
    }

    /// Takes what a certificate says, and the names that the listener wants from there.
    fn introduce_named(&mut self, named: TransportInfo) {
        self.note(|introduction| {
            introduction.username = named.username.or(introduction.username.take());
            introduction.client_id = named.client_id.or(introduction.client_id.take());
            introduction.certificate = named.certificate;
        });
    }

    fn note(&mut self, change: impl FnOnce(&mut TransportInfo)) {
        if let Some(introduction) = &mut self.introduction {
            change(introduction);
        }
    }
}

impl TransportSettings {
    /// Who a client is by the identity of its pre-shared key.
    pub(crate) fn introduce_identity(&self, identity: &str) -> TransportInfo {
        let name = |wanted| (wanted == CertificateName::CommonName).then(|| identity.to_owned());
        self.introduction(name, Vec::new())
    }

    /// Who a client is by its certificate.
    pub(crate) fn introduce(&self, certificate: &ClientCertificate) -> TransportInfo {
        let others = certificate.alternative_names();
        self.introduction(|wanted| read(certificate, wanted), others)
    }

    fn introduction(
        &self,
        read_all: impl Fn(CertificateName) -> Option<String>,
        alternative_names: Vec<String>,
    ) -> TransportInfo {
        let read = |wanted: Option<CertificateName>| {
            let name = wanted.and_then(&read_all)?;
            is_valid(&name).then(|| name.into_boxed_str())
        };
        let shown = |wanted| read_all(wanted).unwrap_or_default().into_boxed_str();
        TransportInfo {
            username: read(self.username),
            client_id: read(self.client_id),
            certificate: Some(Arc::new(Certificate {
                common_name: shown(CertificateName::CommonName),
                subject: shown(CertificateName::Subject),
                alternative_names: usable(alternative_names),
                fingerprint: shown(CertificateName::Fingerprint),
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

/// The names that are kept for expressions, which have commas between them.
fn usable(names: Vec<String>) -> Box<[Box<str>]> {
    let is_usable = |name: &String| {
        is_valid(name) && name.len() <= ALTERNATIVE_NAME_BYTES_MAX && !name.contains(',')
    };
    let names = names.into_iter().filter(is_usable);
    let names = names.take(ALTERNATIVE_NAMES_MAX);
    names.map(String::into_boxed_str).collect()
}

/// Whether MQTT can carry the name. An empty one says nothing.
fn is_valid(name: &str) -> bool {
    !name.is_empty() && name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternative_names_are_bounded_and_can_be_told_apart() {
        let long = "x".repeat(ALTERNATIVE_NAME_BYTES_MAX + 1);
        let mut names = vec![long, "http://a/,b".to_owned(), String::new()];
        names.extend((0..100).map(|number| format!("{number}.example")));
        let kept = usable(names);
        assert_eq!(kept.len(), ALTERNATIVE_NAMES_MAX);
        assert_eq!(&*kept[0], "0.example");
    }
}
