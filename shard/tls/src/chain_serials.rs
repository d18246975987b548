//! What an established connection keeps of a client's chain, to find it in later CRLs.

use core::iter;

use rustls::pki_types::UnixTime;

use crate::provider::digest::{Context, SHA256};
use crate::x509::Fields;
use crate::{ClientCertificate, TlsAcceptor};

/// A hash of a certificate's issuer name and serial number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Serial([u8; 16]);

impl Serial {
    pub(crate) fn new(issuer: &[u8], number: &[u8]) -> Self {
        let mut hash = Context::new(&SHA256);
        hash.update(&issuer.len().to_be_bytes());
        hash.update(issuer);
        hash.update(number);
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&hash.finish().as_ref()[..16]);
        Self(bytes)
    }
}

/// Identifies the certificates of a client's chain, in 16 bytes each. The default stands for no certificate.
#[derive(Clone, Debug, Default)]
pub struct ChainSerials(Box<[Serial]>);

impl ChainSerials {
    /// The serials of a client that has completed a handshake on the listener of `acceptor`.
    #[must_use]
    pub fn new(certificate: &ClientCertificate, acceptor: &TlsAcceptor) -> Self {
        let (own, issuers) = (certificate.der().into(), &certificate.issuers);
        let chain = iter::once(&own)
            .chain(issuers)
            .filter_map(|it| Fields::of(it).ok());
        let serials = Self(
            chain
                .map(|it| Serial::new(it.issuer.value(), it.serial.value()))
                .collect(),
        );
        // A listed serial may belong to another CA of the same name, or to a certificate that the path does not
        // use. Such a client would be disconnected after every handshake.
        let is_valid = || {
            acceptor
                .verifiers()
                .any(|it| it.verify_chain(&own, issuers, UnixTime::now()).is_ok())
        };
        if serials.is_revoked(acceptor) && is_valid() {
            return Self(
                serials
                    .0
                    .into_iter()
                    .filter(|it| !is_listed(it, acceptor))
                    .collect(),
            );
        }
        serials
    }

    /// Whether a current CRL of `acceptor` lists a certificate of the chain. An expired or missing CRL revokes no others.
    #[must_use]
    pub fn is_revoked(&self, acceptor: &TlsAcceptor) -> bool {
        self.0.iter().any(|it| is_listed(it, acceptor))
    }
}

fn is_listed(serial: &Serial, acceptor: &TlsAcceptor) -> bool {
    acceptor
        .verifiers()
        .any(|it| it.revocation.revoked.contains(serial))
}
