//! SM2 keys and the certificates that carry them.

use std::sync::Arc;
use std::time::SystemTime;

use der::oid::AssociatedOid;
use gmcrypto_core::sm2::{Sm2PrivateKey, Sm2PublicKey};
use gmcrypto_core::{pkcs8, sec1, spki};
use rand::{TryCryptoRng, TryRng};
use rustls::crypto::{GetRandomFailed, SecureRandom};
use rustls::pki_types::PrivateKeyDer;
use x509_cert::ext::pkix::KeyUsage;
use zeroize::Zeroizing;

use super::provider::Sm2Signer;
use crate::certificates::Certificate;
use crate::files::{self, CERTIFICATE, unusable};
use crate::private_key::{KEY, Passwords, read_key};
use crate::provider::rand::SecureRandom as _;
use crate::x509::Fields;
use crate::{CertificateFiles, TlsSettingsError};

/// What a certificate of a TLCP pair is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Signing,
    Encryption,
}

impl Role {
    /// The SM2 key of `certificate`, or the reason why the certificate cannot have this role.
    pub(super) fn public_key(self, certificate: &[u8]) -> Result<Sm2PublicKey, &'static str> {
        const MALFORMED: &str = "it is malformed";
        let fields = Fields::of(certificate).map_err(|_| MALFORMED)?;
        let key = fields.public_key().map_err(|_| MALFORMED)?;
        let key = spki::decode(&key).ok_or("its key is not an SM2 key")?;
        let usage = fields.extension::<KeyUsage>(KeyUsage::OID);
        let Some(usage) = usage.map_err(|_| MALFORMED)? else {
            return Ok(key);
        };
        let encrypts =
            usage.key_encipherment() || usage.data_encipherment() || usage.key_agreement();
        match self {
            Self::Signing if !usage.digital_signature() => Err(
                "its key usage does not allow signing: the signing and encryption certificates \
                 may be swapped",
            ),
            Self::Encryption if !encrypts => Err(
                "its key usage does not allow encryption: the signing and encryption certificates \
                 may be swapped",
            ),
            Self::Signing | Self::Encryption => Ok(key),
        }
    }
}

/// A certificate of the server with its private key.
pub(super) struct Identity {
    pub(super) certificate: Certificate,
    pub(super) key: Sm2PrivateKey,
}

impl Identity {
    /// Reads the files and checks that they fit each other and `role`.
    pub(super) fn read(
        files: &CertificateFiles,
        role: Role,
        passwords: &Passwords,
        at: (SystemTime, bool),
    ) -> Result<Self, TlsSettingsError> {
        let key = private_key(&*read_key(&files.key, passwords)?);
        let key = key.ok_or_else(|| unusable(&files.key, KEY, &"it is not an SM2 key"))?;
        let signer = Arc::new(Sm2Signer(key.clone()));
        let certificate = files::certificate_with(files, || Ok(signer), at)?;
        let wanted = match role {
            Role::Signing => "SM2 signing certificate",
            Role::Encryption => "SM2 encryption certificate",
        };
        let own = certificate.key.end_entity_cert();
        let own = own.map_err(|error| unusable(&files.chain, CERTIFICATE, &error))?;
        role.public_key(own)
            .map_err(|reason| unusable(&files.chain, wanted, &reason))?;
        Ok(Self { certificate, key })
    }
}

/// An SM2 key in PKCS #8 or SEC 1.
pub(super) fn private_key(key: &PrivateKeyDer<'_>) -> Option<Sm2PrivateKey> {
    let der = key.secret_der();
    let sec1 = || Sm2PrivateKey::from_bytes_be(&sec1::decode(der)?.scalar_be).into();
    pkcs8::decode(der).ok().or_else(sec1)
}

/// A new key for one key exchange.
pub(super) fn ephemeral_key(random: &dyn SecureRandom) -> Result<Sm2PrivateKey, GetRandomFailed> {
    let mut scalar = Zeroizing::new([0; 32]);
    // One in 2^32 numbers is out of range.
    for _ in 0..4 {
        random.fill(&mut *scalar)?;
        if let Some(key) = Sm2PrivateKey::from_bytes_be(&scalar).into() {
            return Ok(key);
        }
    }
    Err(GetRandomFailed)
}

/// The random numbers of the operating system.
#[derive(Debug)]
pub(super) struct SystemRandom;

impl SecureRandom for SystemRandom {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        let system = crate::provider::rand::SystemRandom::new();
        system.fill(bytes).map_err(|_| GetRandomFailed)
    }
}

/// A source of random numbers in the form that `gmcrypto-core` takes.
pub(super) struct Random<'a>(pub(super) &'a dyn SecureRandom);

impl TryRng for Random<'_> {
    type Error = rustls::Error;

    fn try_next_u32(&mut self) -> Result<u32, Self::Error> {
        rand::rand_core::utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> Result<u64, Self::Error> {
        rand::rand_core::utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Self::Error> {
        Ok(self.0.fill(bytes)?)
    }
}

impl TryCryptoRng for Random<'_> {}
