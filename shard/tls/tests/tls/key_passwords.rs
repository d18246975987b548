//! Encrypted private keys.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use openssl::ec::EcKey;
use openssl::pkey::PKey;
use openssl::symm::Cipher;
use shard_tls::{TlsAcceptor, TlsSettings};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, config};

/// The algorithms of `gmssl sm2keygen`: PBKDF2 with HMAC-SM3, and SM4-CBC. The rest is zeros.
const GMSSL_KEY: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----
MHUwYQYJKoZIhvcNAQUNMFQwNAYJKoZIhvcNAQUMMCcEEAAAAAAAAAAAAAAAAAAA
AAACAwEAAAIBEDALBgkqgRzPVQGDEQIwHAYIKoEcz1UBaAIEEAAAAAAAAAAAAAAA
AAAAAAAEEAAAAAAAAAAAAAAAAAAAAAA=
-----END ENCRYPTED PRIVATE KEY-----
";

/// As `openssl pkey -aes256` writes keys.
fn encrypt_pkcs8(key: &[u8], password: &[u8]) -> Vec<u8> {
    let key = PKey::private_key_from_pem(key).unwrap();
    key.private_key_to_pem_pkcs8_passphrase(Cipher::aes_256_cbc(), password)
        .unwrap()
}

/// As `openssl ec -aes128` writes them, with `Proc-Type`.
fn encrypt_legacy(key: &[u8], password: &[u8]) -> Vec<u8> {
    let key = EcKey::private_key_from_pem(key).unwrap();
    key.private_key_to_pem_passphrase(Cipher::aes_128_cbc(), password)
        .unwrap()
}

/// The error message for `settings`, without the folder.
fn error_message(settings: &TlsSettings, folder: &Path) -> String {
    let error = TlsAcceptor::new(settings, SystemTime::now()).err().unwrap();
    let folder = format!("{}/", folder.display());
    error.to_string().replace(&folder, "")
}

#[test]
fn a_key_is_decrypted_with_the_matching_password() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    let path = settings.certificates[0].key.clone();
    let plain = fs::read(&path).unwrap();
    settings.key_passwords =
        Some(authority.write("passwords", "another one\r\nn\0l\n\nopen, sesame\r\n"));
    assert!(
        settings
            .files()
            .contains(&settings.key_passwords.as_deref().unwrap())
    );
    for protect in [encrypt_pkcs8, encrypt_legacy] {
        let key = protect(&plain, b"open, sesame");
        assert!(key.windows(9).any(|word| word == b"ENCRYPTED"));
        fs::write(&path, key).unwrap();
        let acceptor = TlsAcceptor::new(&settings, SystemTime::now()).unwrap();
        for version in VERSIONS {
            Pair::open(&acceptor, &config(&authority, &[version], None).into());
        }
    }
    // Passwords are ignored for an unencrypted key.
    fs::write(&path, plain).unwrap();
    assert!(TlsAcceptor::new(&settings, SystemTime::now()).is_ok());
}

#[test]
fn an_encrypted_key_without_its_password_is_rejected() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    let plain = fs::read(&settings.certificates[0].key).unwrap();
    for protect in [encrypt_pkcs8, encrypt_legacy] {
        let key = String::from_utf8(protect(&plain, b"open, sesame")).unwrap();
        settings.certificates[0].key = authority.write("secret.key", &key);
        let error_message = |settings: &_| error_message(settings, authority.folder.path());
        settings.key_passwords = None;
        assert_eq!(
            error_message(&settings),
            "secret.key holds no usable private key: it is encrypted, and no password is configured; `openssl pkey` decrypts it"
        );
        settings.key_passwords = Some(authority.write("passwords", "open\n"));
        assert_eq!(
            error_message(&settings),
            "secret.key holds no usable private key: none of the configured passwords decrypts it"
        );
        settings.key_passwords = Some(authority.write("passwords", "\n"));
        assert_eq!(
            error_message(&settings),
            "passwords holds no usable password: it is empty"
        );
    }
}

#[test]
fn a_key_that_gmssl_has_encrypted_is_not_blamed_on_the_password() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    settings.certificates[0].key = authority.write("gmssl.key", GMSSL_KEY);
    settings.key_passwords = Some(authority.write("passwords", "secret\n"));
    assert_eq!(
        error_message(&settings, authority.folder.path()),
        "gmssl.key holds no usable private key: it is encrypted with GmSSL's PBKDF2 function HMAC-SM3, which is not supported"
    );
}
