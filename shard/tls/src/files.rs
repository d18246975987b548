//! Loads and validates certificate, CRL and secret files.

use std::borrow::Cow;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::sign::{CertifiedKey, SigningKey};
use webpki::EndEntityCert;
use x509_cert::der::Decode;
use zeroize::Zeroizing;

use crate::certificates::Certificate;
use crate::crl::Crl;
use crate::ocsp::Stapled;
use crate::private_key::{Passwords, signing_key};
use crate::tickets::TicketSecret;
use crate::x509::Fields;
use crate::{CertificateFiles, TlsSettingsError};

/// Minimum size of a ticket secret.
const TICKET_SECRET_BYTES_MIN: usize = 32;

/// The kind of file content, as error messages name it.
pub(crate) const CERTIFICATE: &str = "certificate";
const REVOCATION_LIST: &str = "revocation list";
const TICKET_SECRET: &str = "ticket secret";

/// Stands for the errors of the PEM parser, which quote the text and so could repeat a key.
pub(crate) const MALFORMED: &str =
    "its PEM is malformed: check the BEGIN and END lines, the line breaks and the base64";

/// Loads a server certificate with its key and OCSP response. `at` is the current time, and whether to accept a
/// certificate outside its validity period.
pub(crate) fn certificate(
    files: &CertificateFiles,
    (provider, passwords): (&CryptoProvider, &Passwords),
    at: (SystemTime, bool),
) -> Result<Certificate, TlsSettingsError> {
    certificate_with(files, || signing_key(&files.key, provider, passwords), at)
}

/// As [`certificate`], with the key that `load_key` returns.
pub(crate) fn certificate_with(
    files: &CertificateFiles,
    load_key: impl FnOnce() -> Result<Arc<dyn SigningKey>, TlsSettingsError>,
    (now, outdated_allowed): (SystemTime, bool),
) -> Result<Certificate, TlsSettingsError> {
    let path = &files.chain;
    let chain = read_certificates(path)?;
    let parsed = x509_cert::Certificate::from_der(&chain[0])
        .map_err(|error| unusable(path, CERTIFICATE, &error))?;
    let validity = parsed.tbs_certificate().validity();
    if validity.not_after.to_system_time() < now && !outdated_allowed {
        return Err(expired(path, &validity.not_after));
    }
    if validity.not_before.to_system_time() > now && !outdated_allowed {
        return Err(TlsSettingsError::NotYetValid {
            path: path.clone(),
            at: validity.not_before.to_string(),
        });
    }
    let names = match EndEntityCert::try_from(&chain[0]) {
        Ok(own) => own.valid_dns_names().map(str::to_ascii_lowercase).collect(),
        // Version 1 has no alternative names: clients compare the common name.
        Err(webpki::Error::UnsupportedCertVersion) => {
            let name = parsed.tbs_certificate().subject().common_name();
            Vec::from_iter(
                name.ok()
                    .flatten()
                    .map(|it| it.value().to_ascii_lowercase()),
            )
        }
        Err(error) => return Err(unusable(path, CERTIFICATE, &error)),
    };
    let key = load_key()?;
    let has_key = |certificate: &CertificateDer<'_>| {
        let found = Fields::of(certificate).and_then(|fields| fields.public_key());
        found.is_ok_and(|found| key.public_key().is_none_or(|own| own == found))
    };
    match chain.iter().position(has_key) {
        Some(0) => {}
        Some(_) => {
            let reason = "the server's own certificate must come first, then those of its CAs";
            return Err(unusable(path, "certificate chain", &reason));
        }
        None => {
            return Err(TlsSettingsError::KeyMismatch {
                key: files.key.clone(),
                chain: path.clone(),
            });
        }
    }
    let mut key = CertifiedKey::new(chain, key);
    let number = parsed.tbs_certificate().serial_number();
    let mut staple = Stapled::read(&files.staple, number, now)?;
    key.ocsp = staple.response.take();
    Ok(Certificate {
        names,
        key: Arc::new(key),
        validity: validity.not_before.to_system_time()..validity.not_after.to_system_time(),
        staple,
    })
}

/// All certificates of a PEM file, at least one. The file is UTF-8 or marked UTF-16. It may have any
/// line ends, indentation, and text of any encoding around the certificates.
///
/// # Errors
///
/// One sentence that names the file.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsSettingsError> {
    sections(path, &read(path)?, CERTIFICATE)
}

/// All CRLs of a PEM file, at least one.
pub(crate) fn revocation_lists(path: &Path, bytes: &[u8]) -> Result<Vec<Crl>, TlsSettingsError> {
    let lists = sections::<CertificateRevocationListDer<'static>>(path, bytes, REVOCATION_LIST)?;
    let lists: Result<_, _> = lists.iter().map(|list| Crl::from_der(list)).collect();
    lists.map_err(|error| unusable(path, REVOCATION_LIST, &error))
}

/// The secrets of a ticket file, one in each line; empty lines and comments are skipped.
pub(crate) fn ticket_secrets(path: &Path) -> Result<Arc<[TicketSecret]>, TlsSettingsError> {
    let text = read_text(path, TICKET_SECRET)?;
    let refuse = |reason: &'static str| unusable(path, TICKET_SECRET, &reason);
    let secrets = text
        .lines()
        .map(|line| line.split_once('#').map_or(line, |(key, _)| key).trim())
        .filter(|line| !line.is_empty())
        .map(|line| {
            decode_hex(line)
                .filter(|secret| secret.len() >= TICKET_SECRET_BYTES_MIN)
                .ok_or_else(|| refuse("a line is not 32 bytes or more in hexadecimal"))
        })
        .collect::<Result<Arc<[_]>, _>>()?;
    if secrets.is_empty() {
        return Err(refuse("it is empty"));
    }
    Ok(secrets)
}

/// Decodes a hexadecimal secret.
pub(crate) fn decode_hex(line: &str) -> Option<Zeroizing<Vec<u8>>> {
    hex::decode(line).ok().map(Zeroizing::new)
}

/// The content of a PEM file in the strict form that PEM parsers expect.
pub(crate) fn pem_text(
    path: &Path,
    bytes: &[u8],
    wanted: &'static str,
) -> Result<Zeroizing<String>, TlsSettingsError> {
    let text = Zeroizing::new(wire_text::decode_lossy(bytes));
    if !text.contains("-----BEGIN ")
        && let Err(error) = wire_text::decode(bytes).map(Zeroizing::new)
    {
        // The tag of an ASN.1 sequence.
        if bytes.starts_with(&[0x30]) {
            let reason = "it is DER or PKCS #12: convert it to PEM with `openssl`";
            return Err(unusable(path, wanted, &reason));
        }
        return Err(unusable(path, wanted, &error));
    }
    let text = Zeroizing::new(text.replace('\u{FEFF}', ""));
    // Files without a final line end that were concatenated.
    let text = Zeroizing::new(text.replace("----------BEGIN ", "-----\n-----BEGIN "));
    let lines: Vec<_> = text.lines().map(str::trim).chain([""]).collect();
    Ok(Zeroizing::new(lines.join("\n")))
}

/// All sections of one kind in a PEM file, at least one.
pub(crate) fn sections<T: PemObject>(
    path: &Path,
    bytes: &[u8],
    wanted: &'static str,
) -> Result<Vec<T>, TlsSettingsError> {
    let found = T::pem_slice_iter(pem_text(path, bytes, wanted)?.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| unusable(path, wanted, &MALFORMED))?;
    if found.is_empty() {
        return Err(unusable(path, wanted, &"there is none in PEM"));
    }
    Ok(found)
}

/// A text file that holds secrets, decoded.
pub(crate) fn read_text(
    path: &Path,
    wanted: &'static str,
) -> Result<Zeroizing<String>, TlsSettingsError> {
    let text = wire_text::decode(&Zeroizing::new(read(path)?));
    let text = text.map_err(|error| unusable(path, wanted, &error))?;
    Ok(Zeroizing::new(text))
}

/// The PEM text, if `path` is inline PEM rather than a file name.
fn inline(path: &Path) -> Option<&str> {
    path.to_str().filter(|text| wire_text::is_inline_pem(text))
}

/// What a message may call a file of [`TlsSettings`](crate::TlsSettings): its path, but never inline PEM text.
#[must_use]
pub fn file_label(path: &Path) -> Cow<'_, str> {
    inline(path).map_or_else(|| path.to_string_lossy(), |_| "the inline PEM".into())
}

/// The content of a regular file, or the PEM text that stands in place of its path.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, TlsSettingsError> {
    if let Some(text) = inline(path) {
        return Ok(text.into());
    }
    let read = || {
        // Opening a FIFO would block.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        fs::read(path)
    };
    read().map_err(|error| TlsSettingsError::Unreadable {
        path: path.to_owned(),
        reason: error.to_string(),
    })
}

pub(crate) fn unusable(
    path: &Path,
    wanted: &'static str,
    reason: &dyn ToString,
) -> TlsSettingsError {
    TlsSettingsError::Unusable {
        path: path.to_owned(),
        wanted,
        reason: reason.to_string(),
    }
}

pub(crate) fn expired(path: &Path, end: &x509_cert::time::Time) -> TlsSettingsError {
    TlsSettingsError::Expired {
        path: path.to_owned(),
        at: end.to_string(),
    }
}
