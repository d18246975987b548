//! A certificate authority for tests.

use std::cell::Cell;
use std::fs;
use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, RevokedCertParams, SerialNumber, date_time_ymd,
};
use shard_tls::{CertificateFiles, ClientAuthorities, Staple};
use tempfile::TempDir;

/// Issues certificates into a temporary folder.
pub(crate) struct Authority {
    pub(crate) folder: TempDir,
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
    serial: Cell<u64>,
}

/// The files and serial number of an issued certificate.
pub(crate) struct Identity {
    pub(crate) files: CertificateFiles,
    pub(crate) serial: u64,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let key = generate_key();
        // The folder makes the CA's name unique.
        let params = authority_params(folder.path().to_str().unwrap());
        let certificate = params.self_signed(&key).unwrap().pem();
        Self {
            folder,
            issuer: Issuer::new(params, key),
            certificate,
            serial: Cell::new(1),
        }
    }

    /// Creates an intermediate CA, whose certificate is included in the chains that it issues.
    pub(crate) fn intermediate(&self) -> Self {
        let key = generate_key();
        let mut params = authority_params("intermediate");
        params.serial_number = Some(SerialNumber::from(self.next_serial()));
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        Self {
            folder: TempDir::new().unwrap(),
            issuer: Issuer::new(params, key),
            certificate,
            serial: Cell::new(1),
        }
    }

    /// The authority's own certificate.
    pub(crate) fn pem(&self) -> &str {
        &self.certificate
    }

    /// The authority's own certificate, as a file.
    pub(crate) fn file(&self) -> PathBuf {
        self.write("authority.pem", &self.certificate)
    }

    /// Settings that trust only this CA and allow no intermediates.
    pub(crate) fn trust(&self) -> ClientAuthorities {
        ClientAuthorities {
            roots: vec![self.file()],
            revocation_lists: Vec::new(),
            chain_depth_max: 0,
        }
    }

    pub(crate) fn server(&self, names: &[&str]) -> CertificateFiles {
        self.sign(names, |_| {}).files
    }

    pub(crate) fn client(&self, common_name: &str) -> Identity {
        self.sign(&["client.example"], |params| {
            params
                .distinguished_name
                .push(DnType::CommonName, common_name);
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        })
    }

    /// Signs a certificate for `names`, changed by `change`.
    pub(crate) fn sign(
        &self,
        names: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Identity {
        self.sign_key(&generate_key(), names, change)
    }

    /// As [`sign`](Self::sign), for a key that exists.
    pub(crate) fn sign_key(
        &self,
        key: &KeyPair,
        names: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Identity {
        let serial = self.next_serial();
        let names = names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.serial_number = Some(SerialNumber::from(serial));
        change(&mut params);
        let certificate = params.signed_by(key, &self.issuer).unwrap().pem();
        let chain = certificate + &self.certificate;
        Identity {
            files: CertificateFiles {
                chain: self.write(&format!("{serial}.pem"), &chain),
                key: self.write(&format!("{serial}.key"), &key.serialize_pem()),
                staple: Staple::None,
            },
            serial,
        }
    }

    /// A list that revokes `serials`, valid until the year `until`.
    pub(crate) fn revoke(&self, serials: &[u64], until: i32) -> PathBuf {
        self.revoke_with(serials, until, |_| {})
    }

    /// As [`revoke`](Self::revoke), changed by `change`.
    pub(crate) fn revoke_with(
        &self,
        serials: &[u64],
        until: i32,
        change: impl FnOnce(&mut CertificateRevocationListParams),
    ) -> PathBuf {
        let revoked = serials.iter().map(|serial| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let mut list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(until, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        change(&mut list);
        let pem = list.signed_by(&self.issuer).unwrap().pem().unwrap();
        self.write(&format!("revoked-{}.pem", self.next_serial()), &pem)
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.folder.path().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    fn next_serial(&self) -> u64 {
        self.serial.replace(self.serial.get() + 1)
    }
}

/// Generates a P-256 key, the most widely used kind.
pub(crate) fn generate_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap()
}

fn authority_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}
