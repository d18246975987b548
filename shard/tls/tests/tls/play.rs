//! The fuzz target of the record layer: a script of records, sealed with the keys of a real handshake.
//!
//! Byte 0 chooses the cipher suite and byte 1 the size of reads. Each step is an operation, an
//! argument, a length and so many bytes of content.

use std::sync::{Arc, LazyLock};

use rustls::ClientConfig;
use shard_tls::{Progress, TlsAcceptor, TlsError, TlsSettings, TlsVersion};

use crate::authority::Authority;
use crate::client::{Pair, VERSIONS, acceptor, config};
use crate::forger::{APPLICATION_DATA, Forger};

/// Steps that are played, which bounds the time of a run. More: ignored.
const STEPS_MAX: usize = 48;

const RECORD_PLAIN_MAX: usize = 16 * 1024;

static SUITES: LazyLock<[(TlsAcceptor, Arc<ClientConfig>); 6]> = LazyLock::new(|| {
    let authority = Authority::new();
    let mut settings = TlsSettings::new(authority.server(&["localhost"]));
    [
        (0, "ECDHE-ECDSA-AES128-GCM-SHA256"),
        (0, "ECDHE-ECDSA-AES256-GCM-SHA384"),
        (0, "ECDHE-ECDSA-CHACHA20-POLY1305"),
        (1, "TLS_AES_128_GCM_SHA256"),
        (1, "TLS_AES_256_GCM_SHA384"),
        (1, "TLS_CHACHA20_POLY1305_SHA256"),
    ]
    .map(|(version, suite)| {
        settings.suites = vec![suite.to_owned()];
        settings.versions = vec![[TlsVersion::Tls12, TlsVersion::Tls13][version]];
        let mut config = config(&authority, &VERSIONS[version..=version], None);
        config.enable_secret_extraction = true;
        (acceptor(&settings), Arc::new(config))
    })
});

/// What a client sends.
#[derive(Default)]
struct Sent {
    wire: Vec<u8>,
    /// The application data before the first forged byte: no more than this may come out.
    text: Vec<u8>,
    /// Whether anything but well-formed application data was sent.
    is_irregular: bool,
}

/// Panics if the server releases data that the client did not seal, loses data of a regular stream,
/// sends a record that does not decrypt, or behaves differently when the bytes arrive in pieces.
pub(crate) fn play(script: &[u8]) {
    let [suite, piece, steps @ ..] = script else {
        return;
    };
    let (acceptor, config) = &SUITES[usize::from(*suite) % SUITES.len()];
    let [whole, in_pieces] = [None, Some(usize::from(*piece) + 1)].map(|piece| {
        let mut forger = Forger::new(Pair::open(acceptor, config));
        let mut sent = seal(&mut forger, steps);
        let (progress, plain, answers) = match piece {
            None => forger.feed_server(&sent.wire),
            Some(piece) => {
                let (progress, plain, wire) = open(&mut forger, &mut sent.wire, piece);
                (progress, plain, forger.read(&wire))
            }
        };
        assert!(sent.text.starts_with(&plain), "unauthenticated data");
        if !sent.is_irregular {
            assert!(progress == Ok(Progress::Established) && plain == sent.text);
            let mut wire = Vec::new();
            forger.server.send(&plain, &mut wire).unwrap();
            let echo = forger.read(&wire).into_iter().flat_map(|(_, text)| text);
            assert!(echo.eq(plain.iter().copied()), "the echo differs");
        }
        (progress, plain, answers)
    });
    assert!(whole == in_pieces, "the size of reads changes the outcome");
}

fn seal(forger: &mut Forger, mut steps: &[u8]) -> Sent {
    let (mut sent, mut is_forged) = (Sent::default(), false);
    for _ in 0..STEPS_MAX {
        let [operation, argument, length, rest @ ..] = steps else {
            break;
        };
        let content;
        (content, steps) = rest.split_at(rest.len().min(usize::from(*length)));
        let (mut text, number) = (content.to_vec(), usize::from(*argument));
        let record = match operation % 5 {
            0 => forger.padded(APPLICATION_DATA, &text, number),
            // Around the size limit.
            1 => {
                text.resize(RECORD_PLAIN_MAX - 128 + number, *length);
                forger.record(APPLICATION_DATA, &text)
            }
            // Type 0 would be padding, which turns the content's last byte into the type.
            2 => forger.record((*argument).max(1), &text),
            3 => {
                let mut record = forger.record(APPLICATION_DATA, &text);
                let at = 5 + number % (record.len() - 5);
                record[at] ^= 1;
                record
            }
            _ => text.clone(),
        };
        let is_data = operation % 5 < 2 || (operation % 5 == 2 && *argument == APPLICATION_DATA);
        is_forged |= operation % 5 == 3 || (operation % 5 == 4 && !text.is_empty());
        sent.is_irregular |= !is_data || !(1..=RECORD_PLAIN_MAX).contains(&text.len());
        if is_data && !is_forged {
            sent.text.extend(text);
        }
        sent.wire.extend(record);
    }
    sent
}

/// Decrypts in place, as the runtime does. Returns the outcome, the data and the server's records.
fn open(
    forger: &mut Forger,
    bytes: &mut [u8],
    piece: usize,
) -> (Result<Progress, TlsError>, Vec<u8>, Vec<u8>) {
    let (mut progress, mut plain, mut wire) = (Ok(Progress::Established), Vec::new(), Vec::new());
    for piece in bytes.chunks_mut(piece) {
        let mut text = 0;
        progress = forger.server.open(piece, &mut text, &mut plain, &mut wire);
        plain.extend_from_slice(&piece[..text]);
        if progress.is_err() {
            break;
        }
    }
    (progress, plain, wire)
}
