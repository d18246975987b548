//! The TLS key log.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use rustls::KeyLog;
use shard_tls::TlsSettings;

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config};

/// The key log lines of the client.
#[derive(Debug, Default)]
struct ClientKeyLog(Mutex<BTreeSet<String>>);

impl KeyLog for ClientKeyLog {
    fn log(&self, label: &str, client_random: &[u8], secret: &[u8]) {
        let hexadecimal = |bytes: &[u8]| {
            let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
            digits.collect::<Vec<_>>().concat()
        };
        let (random, secret) = (hexadecimal(client_random), hexadecimal(secret));
        let line = format!("{label} {random} {secret}");
        self.0.lock().unwrap().insert(line);
    }
}

#[test]
fn secrets_are_logged_once_and_only_if_enabled() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    for (version, count) in VERSIONS.into_iter().zip([1, 5]) {
        settings.key_log_enabled = true;
        let acceptor = acceptor(&settings);
        let client_log = Arc::new(ClientKeyLog::default());
        let mut config = config(&authority, &[version], None);
        config.key_log = client_log.clone();
        let mut pair = Pair::open(&acceptor, &Arc::new(config.clone()));
        assert_eq!(pair.upload(b"up"), b"up");
        let lines = acceptor.take_secrets();
        assert_eq!(lines.len(), count);
        let lines: BTreeSet<String> = lines.iter().map(|line| line.to_string()).collect();
        assert_eq!(lines, *client_log.0.lock().unwrap());
        assert!(acceptor.take_secrets().is_empty());
        settings.key_log_enabled = false;
        let acceptor = crate::client::acceptor(&settings);
        Pair::open(&acceptor, &config.into());
        assert!(acceptor.take_secrets().is_empty());
    }
}

#[test]
fn the_key_log_is_bounded() {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    settings.key_log_enabled = true;
    let acceptor = acceptor(&settings);
    let config = Arc::new(config(&authority, &[VERSIONS[1]], None));
    for _ in 0..900 {
        Pair::open(&acceptor, &config);
    }
    assert_eq!(acceptor.take_secrets().len(), 4096);
}
