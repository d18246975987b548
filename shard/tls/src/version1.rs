//! Builds and verifies the chain of an X.509 version 1 client certificate, which webpki cannot read.
//! Also verifies a listed self-signed device certificate that is marked as a CA, which webpki refuses.

use std::cmp::Ordering;
use std::fmt;

use der::Encode;
use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{
    X509, X509Name, X509NameRef, X509PurposeId, X509StoreContext, X509VerifyResult,
};
use rustls::CertificateError;
use rustls::pki_types::CertificateDer;

use crate::error::refused;
use crate::limits::{VERSION1_INTERMEDIATES_MAX, VERSION1_TRUSTED_MAX};
use crate::revocation::Chain;
use crate::x509::Fields;

/// 112 bits of security, as webpki demands: no RSA key below 2048 bits, no SHA-1 or MD5 signature.
const SECURITY_LEVEL: i32 = 2;

/// The trusted CAs of a listener, sorted by subject.
///
/// Filling OpenSSL's store takes quadratic time, and a bundle may list thousands of devices that are
/// marked as CAs. So each verification gets a store with only the certificates that it can need.
pub(crate) struct Version1Verifier(Vec<(X509Name, Vec<u8>)>);

impl Version1Verifier {
    pub(crate) fn new(roots: &[CertificateDer<'_>]) -> Self {
        let named = |root: &CertificateDer<'_>| {
            let subject = Fields::of(root).ok()?.subject.to_der().ok()?;
            Some((X509Name::from_der(&subject).ok()?, root.to_vec()))
        };
        let mut roots: Vec<_> = roots.iter().filter_map(named).collect();
        roots.sort_by(|a, b| compare(&a.0, &b.0));
        Self(roots)
    }

    /// The chain from `certificate` to a trusted CA, valid by the system clock. Revocation and
    /// the length of the chain are left to the caller.
    pub(crate) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<Chain<'static>, CertificateError> {
        let built = self.build(certificate, intermediates);
        // OpenSSL's error queue belongs to the thread, and PSK handshakes read it.
        drop(ErrorStack::get());
        let built = built.map_err(|_| CertificateError::BadEncoding)?;
        let mut certificates = built.map_err(certificate_error)?;
        let anchor = certificates.last().ok_or(CertificateError::UnknownIssuer)?;
        let anchor_key = Fields::of(anchor).and_then(|anchor| anchor.public_key());
        let anchor_key = anchor_key.map_err(|_| CertificateError::BadEncoding)?;
        // A self-signed certificate in the bundle is its own anchor.
        certificates.truncate((certificates.len() - 1).max(1));
        Ok(Chain {
            certificates,
            anchor_key,
        })
    }

    fn build(
        &self,
        certificate: &[u8],
        intermediates: &[CertificateDer<'_>],
    ) -> Result<Result<Vec<CertificateDer<'static>>, X509VerifyResult>, ErrorStack> {
        let certificate = X509::from_der(certificate)?;
        let mut untrusted = Stack::new()?;
        for intermediate in intermediates.iter().take(VERSION1_INTERMEDIATES_MAX) {
            untrusted.push(X509::from_der(intermediate)?)?;
        }
        let store = self.store(&certificate, &untrusted)?;
        X509StoreContext::new()?.init(&store, &certificate, &untrusted, |context| {
            if !context.verify_cert()? {
                return Ok(Err(context.error()));
            }
            let chain = context.chain().into_iter().flatten();
            let chain = chain.map(|certificate| certificate.to_der().map(Into::into));
            chain.collect::<Result<_, _>>().map(Ok)
        })
    }

    /// A store with the trusted certificates that can be part of this client's chain.
    fn store(&self, certificate: &X509, untrusted: &Stack<X509>) -> Result<X509Store, ErrorStack> {
        let mut parameters = X509VerifyParam::new()?;
        // Every CA of the bundle is a trust anchor, self-signed or not, as for webpki.
        parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        parameters.set_purpose(X509PurposeId::SSL_CLIENT)?;
        parameters.set_auth_level(SECURITY_LEVEL);
        let mut store = X509StoreBuilder::new()?;
        store.set_param(&parameters)?;
        let own = certificate.to_der()?;
        if self.named(certificate.subject_name()).any(|it| *it == own) {
            store.add_cert(certificate.clone())?;
        }
        let mut issued: Vec<X509> = untrusted.iter().map(ToOwned::to_owned).collect();
        issued.push(certificate.clone());
        let mut seen = vec![&own];
        while let Some(next) = issued.pop() {
            for issuer in self.named(next.issuer_name()) {
                if seen.len() > VERSION1_TRUSTED_MAX {
                    // A partial store could end the chain below a revoked CA.
                    return Ok(X509StoreBuilder::new()?.build());
                }
                if seen.contains(&issuer) {
                    continue;
                }
                seen.push(issuer);
                // A CA that only webpki can read still serves version 3 certificates.
                if let Ok(issuer) = X509::from_der(issuer) {
                    store.add_cert(issuer.clone())?;
                    issued.push(issuer);
                }
            }
        }
        Ok(store.build())
    }

    /// The trusted certificates with this subject.
    fn named<'a>(&'a self, name: &X509NameRef) -> impl Iterator<Item = &'a Vec<u8>> + use<'a> {
        let start = self.0.partition_point(|it| compare(&it.0, name).is_lt());
        let end = self.0.partition_point(|it| compare(&it.0, name).is_le());
        self.0[start..end].iter().map(|it| &it.1)
    }
}

/// Compares names in canonical form, as OpenSSL does to find an issuer. That cannot fail for parsed names.
fn compare(one: &X509NameRef, other: &X509NameRef) -> Ordering {
    one.try_cmp(other).unwrap_or(Ordering::Equal)
}

impl fmt::Debug for Version1Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Version1Verifier").finish_non_exhaustive()
    }
}

/// The error by which rustls chooses the alert. The numbers are `X509_V_ERR_*` of `x509_vfy.h`.
fn certificate_error(result: X509VerifyResult) -> CertificateError {
    match result.as_raw() {
        2 | 18..=21 => CertificateError::UnknownIssuer,
        7 => CertificateError::BadSignature,
        9 => CertificateError::NotValidYet,
        10 => CertificateError::Expired,
        _ => refused(result.error_string()),
    }
}
