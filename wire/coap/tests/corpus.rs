//! Runs the fuzz targets over their corpora, and over mutations of them.

#[path = "../fuzz/message.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod message;
#[path = "../fuzz/payload.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod payload;

use std::path::Path;

/// Runs `target` over each file in its corpus, each prefix and each flipped bit; counts the files.
#[expect(clippy::disallowed_methods, reason = "the corpus is files")]
fn replay(name: &str, target: fn(&[u8])) -> usize {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fuzz/corpus")
        .join(name);
    let mut count = 0;
    for entry in std::fs::read_dir(folder).expect("the corpus is committed") {
        let path = entry.expect("the folder can be read").path();
        let mut input = std::fs::read(path).expect("the corpus can be read");
        for at in 0..input.len().min(128) {
            target(&input[..at]);
            for bit in 0..8 {
                input[at] ^= 1 << bit;
                target(&input);
                input[at] ^= 1 << bit;
            }
        }
        target(&input);
        count += 1;
    }
    count
}

#[test]
fn the_corpus_of_message_holds() {
    assert!(replay("message", message::message) > 8);
}

#[test]
fn the_corpus_of_payload_holds() {
    assert!(replay("payload", payload::payload) > 8);
}
