//! PEM files and key files as editors save them give the same result as clean ones.

use std::fs;
use std::time::SystemTime;

use openssl::pkey::PKey;
use openssl::rsa::Rsa;
use openssl::symm::Cipher;
use shard_tls::{ClientCertificates, SessionTickets, TlsAcceptor, TlsSettings, read_certificates};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config};

type Save = fn(&str) -> Vec<u8>;

/// Variants of any text file.
const TEXT: [Save; 6] = [
    |text| format!("\u{feff}{text}").into(),
    |text| utf16(text).flat_map(u16::to_le_bytes).collect(),
    |text| utf16(text).flat_map(u16::to_be_bytes).collect(),
    |text| text.replace('\n', "\r\n").into(),
    |text| text.replace('\n', "\r").into(),
    |text| text.replace('\n', " \t\n").into(),
];

/// Variants of PEM.
const PEM: [Save; 6] = [
    |text| format!("\n{text}").replace('\n', "\n    ").into(),
    |text| [b"friendlyName: Z\xfcrich\n", text.as_bytes(), b"\0"].concat(),
    // As MySQL writes them, also concatenated.
    |text| format!("{text}\0").replace("\n-----B", "\n\0-----B").into(),
    |text| text.replace("-----BEGIN", "\u{feff}-----BEGIN").into(),
    |text| text.replace("-\n-----BEGIN", "------BEGIN").into(),
    |text| text.trim_end().into(),
];

fn utf16(text: &str) -> impl Iterator<Item = u16> {
    [0xFEFF].into_iter().chain(text.encode_utf16())
}

#[test]
fn every_file_of_a_listener_loads_however_it_was_saved() {
    let authority = Authority::new();
    let (good, revoked) = (authority.client("good"), authority.client("revoked"));
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    let mut trust = authority.trust();
    trust.revocation_lists = vec![authority.revoke(&[revoked.serial], 2100)];
    settings.client_certificates = ClientCertificates::Required(trust);
    let own = settings.certificates[0].clone();
    let key = PKey::private_key_from_pem(&fs::read(&own.key).unwrap()).unwrap();
    let key = key.private_key_to_pem_pkcs8_passphrase(Cipher::aes_128_cbc(), b"sesame");
    fs::write(&own.key, key.unwrap()).unwrap();
    settings.key_passwords = Some(authority.write("passwords", "sesame\n"));
    settings.tickets = SessionTickets::KeyFile {
        path: authority.write("tickets", &format!("{} # new\n", "ab".repeat(32))),
        lifetime: std::time::Duration::from_hours(1),
    };
    let chain = read_certificates(&own.chain).unwrap();
    assert_eq!(chain.len(), 2);
    for path in settings.files() {
        let clean = fs::read_to_string(path).unwrap();
        let of_pem = PEM.iter().filter(|_| clean.starts_with("-----"));
        for (variant, save) in TEXT.iter().chain(of_pem).enumerate() {
            println!("{} as variant {variant}", path.display());
            fs::write(path, save(&clean)).unwrap();
            assert_eq!(read_certificates(&own.chain).unwrap(), chain);
            let acceptor = acceptor(&settings);
            let enters = [&good, &revoked].map(|client| {
                let config = config(&authority, &[VERSIONS[1]], Some(client));
                let mut pair = Pair::new(&acceptor, &config.into(), "localhost");
                pair.exchange().is_ok()
            });
            assert_eq!(enters, [true, false]);
        }
        fs::write(path, clean).unwrap();
    }
}

#[test]
fn a_file_that_cannot_be_used_is_refused_with_the_cause() {
    let authority = Authority::new();
    let settings = TlsSettings::new(authority.server(&["localhost"]));
    let own = &settings.certificates[0];
    let chain = fs::read_to_string(&own.chain).unwrap();
    let der = read_certificates(&own.chain).unwrap()[0].to_vec();
    let reversed = [authority.pem(), &chain].concat();
    let weak = Rsa::generate(1024).unwrap().private_key_to_pem().unwrap();
    for (path, content, cause) in [
        (&own.chain, &der[..], "it is DER or PKCS #12"),
        (&own.chain, reversed.as_bytes(), "must come first"),
        (&own.chain, b"# nothing yet\n", "there is none in PEM"),
        (&own.chain, b"\n\xfc", "line 2: invalid UTF-8"),
        (&own.key, chain.as_bytes(), "there is none in PEM"),
        (&own.key, &weak, "RSA with 2048 to 4096 bits"),
    ] {
        let clean = fs::read(path).unwrap();
        fs::write(path, content).unwrap();
        let error = TlsAcceptor::new(&settings, SystemTime::now()).err();
        let error = error.unwrap().to_string();
        assert!(error.starts_with(path.to_str().unwrap()), "{error}");
        assert!(error.contains(cause), "{error}");
        fs::write(path, clean).unwrap();
    }
}
