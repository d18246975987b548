//! The names and validity period of a certificate, for display.

use std::path::Path;

use x509_cert::Certificate;
use x509_cert::der::Decode as _;

use crate::error::TlsSettingsError;
use crate::files::{CERTIFICATE, read_certificates, unusable};

/// The names and validity period of a certificate.
#[derive(Clone, Debug)]
pub struct CertificateSummary {
    /// The subject, in the format of RFC 4514.
    pub subject: String,
    /// The issuer, in the same format.
    pub issuer: String,
    /// The start of the validity period, in the format of RFC 3339.
    pub not_before: String,
    /// The end of the validity period, in the same format.
    pub not_after: String,
}

impl CertificateSummary {
    /// Summarizes each certificate of a PEM file or of inline PEM text, without verifying it.
    ///
    /// # Errors
    ///
    /// If the file is unreadable, has no certificate, or has a malformed one.
    pub fn read(path: &Path) -> Result<Vec<Self>, TlsSettingsError> {
        let mut summaries = Vec::new();
        for encoded in read_certificates(path)? {
            let parsed = Certificate::from_der(&encoded)
                .map_err(|error| unusable(path, CERTIFICATE, &error))?;
            let fields = parsed.tbs_certificate();
            summaries.push(Self {
                subject: fields.subject().to_string(),
                issuer: fields.issuer().to_string(),
                not_before: fields.validity().not_before.to_string(),
                not_after: fields.validity().not_after.to_string(),
            });
        }
        Ok(summaries)
    }
}
