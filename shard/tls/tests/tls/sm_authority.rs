//! An SM2 certificate authority for tests.
//!
//! rcgen has no SM2, so it writes certificates for P-256, whose object identifiers are then
//! replaced by those of SM2. They have the same lengths.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use gmcrypto_core::sm2::{DEFAULT_SIGNER_ID, Sm2PrivateKey, sign_with_id};
use gmcrypto_core::{pem, pkcs8};
use rand::{TryCryptoRng, TryRng};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, IsCa, Issuer, KeyIdMethod, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData,
    RevokedCertParams, SignatureAlgorithm, SigningKey, date_time_ymd,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ClientConfig, RootCertStore};
use shard_tls::{
    CertificateFiles, ClientAuthorities, SmSettings, Staple, TlsSettings, sm_provider,
};
use tempfile::TempDir;

/// Signs certificates into a temporary folder.
pub(crate) struct SmAuthority {
    folder: TempDir,
    issuer: Issuer<'static, Key>,
    /// Its own certificate.
    pub(crate) der: Vec<u8>,
    serial: Cell<u64>,
}

/// A certificate with its key.
#[derive(Clone)]
pub(crate) struct SmIdentity {
    pub(crate) der: Vec<u8>,
    pub(crate) key: Sm2PrivateKey,
    pub(crate) files: CertificateFiles,
    pub(crate) serial: u64,
}

impl SmAuthority {
    pub(crate) fn new() -> Self {
        Self::below(None, DEFAULT_SIGNER_ID)
    }

    /// A root or an intermediate CA that signs with `signer_id`.
    pub(crate) fn below(parent: Option<&Self>, signer_id: &'static [u8]) -> Self {
        let (folder, key) = (TempDir::new().unwrap(), Key::generate(signer_id));
        let mut params = named(folder.path().to_str().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = match parent {
            Some(parent) => params.signed_by(&key, &parent.issuer),
            None => params.self_signed(&key),
        };
        Self {
            folder,
            der: to_sm2(certificate.unwrap().der()),
            issuer: Issuer::new(params, key),
            serial: Cell::new(1),
        }
    }

    /// A self-signed certificate with `CA:FALSE`, as an issuer and as a client.
    pub(crate) fn device(name: &str) -> (Self, SmIdentity) {
        let (key, mut params) = (Key::generate(DEFAULT_SIGNER_ID), named(name));
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let private = key.private.clone();
        let issuer = Self {
            folder: TempDir::new().unwrap(),
            der: to_sm2(params.self_signed(&key).unwrap().der()),
            issuer: Issuer::new(params, key),
            serial: Cell::new(1),
        };
        let identity = issuer.identity(issuer.der.clone(), private, 0);
        (issuer, identity)
    }

    pub(crate) fn trust(&self) -> ClientAuthorities {
        ClientAuthorities {
            roots: vec![self.write("CERTIFICATE", &self.der)],
            revocation_lists: Vec::new(),
            chain_depth_max: 1,
        }
    }

    /// A listener for RFC 8998 and TLCP alone.
    pub(crate) fn settings(&self) -> TlsSettings {
        let [signing, encryption] = self.pair("localhost").map(|identity| identity.files);
        TlsSettings {
            certificates: Vec::new(),
            sm: Some(SmSettings {
                signing: signing.clone(),
                encryption: Some(encryption),
                roots: Vec::new(),
                only: false,
            }),
            ..TlsSettings::new(signing)
        }
    }

    /// An RFC 8998 client that trusts this CA.
    pub(crate) fn client_config(&self, identity: Option<&SmIdentity>) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add(self.der.clone().into()).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(sm_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_root_certificates(roots);
        let Some(identity) = identity else {
            return builder.with_no_client_auth();
        };
        let key = PrivatePkcs8KeyDer::from(pkcs8::encode(&identity.key));
        let chain = vec![identity.der.clone().into()];
        builder.with_client_auth_cert(chain, key.into()).unwrap()
    }

    /// A signing and an encryption certificate.
    pub(crate) fn pair(&self, name: &str) -> [SmIdentity; 2] {
        self.pair_with(name, |_| {})
    }

    pub(crate) fn pair_with(
        &self,
        name: &str,
        change: impl Fn(&mut CertificateParams),
    ) -> [SmIdentity; 2] {
        use KeyUsagePurpose::{DigitalSignature, KeyEncipherment};
        [DigitalSignature, KeyEncipherment].map(|usage| {
            let (key, serial) = (Key::generate(DEFAULT_SIGNER_ID), self.next_serial());
            let mut params = named(name);
            params.serial_number = Some(serial.into());
            params.key_usages = vec![usage];
            change(&mut params);
            let der = to_sm2(params.signed_by(&key, &self.issuer).unwrap().der());
            self.identity(der, key.private, serial)
        })
    }

    fn identity(&self, der: Vec<u8>, key: Sm2PrivateKey, serial: u64) -> SmIdentity {
        let files = CertificateFiles {
            chain: self.write("CERTIFICATE", &der),
            key: self.write("PRIVATE KEY", &pkcs8::encode(&key)),
            staple: Staple::None,
        };
        SmIdentity {
            der,
            key,
            files,
            serial,
        }
    }

    /// A CRL that revokes `serials`.
    pub(crate) fn revoke(&self, serials: &[u64]) -> PathBuf {
        let revoked = serials.iter().map(|serial| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2200, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.issuer).unwrap();
        self.write("X509 CRL", &to_sm2(list.der()))
    }

    /// A new PEM file.
    pub(crate) fn write(&self, label: &str, der: &[u8]) -> PathBuf {
        let path = self.folder.path().join(self.next_serial().to_string());
        fs::write(&path, pem::encode(label, der)).unwrap();
        path
    }

    fn next_serial(&self) -> u64 {
        self.serial.replace(self.serial.get() + 1)
    }
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Replaces the identifiers of P-256 and of ECDSA with SHA-256.
fn to_sm2(der: &[u8]) -> Vec<u8> {
    let mut der = der.to_vec();
    for start in 0..der.len() - 9 {
        let identifier = &mut der[start..start + 10];
        let own: &[u8] = match &*identifier {
            b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07" => b"\x81\x1c\xcf\x55\x01\x82\x2d",
            b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02" => b"\x81\x1c\xcf\x55\x01\x83\x75",
            _ => continue,
        };
        identifier[3..].copy_from_slice(own);
    }
    der
}

struct Key {
    private: Sm2PrivateKey,
    point: [u8; 65],
    signer_id: &'static [u8],
}

impl Key {
    fn generate(signer_id: &'static [u8]) -> Self {
        let mut scalar = [0; 32];
        Random.try_fill_bytes(&mut scalar[1..]).unwrap();
        let private = Sm2PrivateKey::from_bytes_be(&scalar).unwrap();
        let point = private.public_key().to_sec1_uncompressed();
        Self {
            private,
            point,
            signer_id,
        }
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        &self.point
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(sign_with_id(&self.private, self.signer_id, &to_sm2(message), &mut Random).unwrap())
    }
}

/// The random numbers of the system.
pub(crate) struct Random;

impl TryRng for Random {
    type Error = io::Error;

    fn try_next_u32(&mut self) -> io::Result<u32> {
        rand::rand_core::utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> io::Result<u64> {
        rand::rand_core::utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let filled = sm_provider().secure_random.fill(bytes);
        filled.map_err(|_| io::ErrorKind::Other.into())
    }
}

impl TryCryptoRng for Random {}
