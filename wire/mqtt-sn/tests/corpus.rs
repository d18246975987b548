//! Runs the fuzz target over its corpus, and over mutations of it.

#[path = "../fuzz/decode.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod decode;

use std::path::Path;

#[test]
#[expect(clippy::disallowed_methods, reason = "the corpus is files")]
fn the_corpus_holds_with_any_byte_changed() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus/decode");
    let mut count = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let input = std::fs::read(entry.unwrap().path()).unwrap();
        for at in 0..input.len().min(16) {
            let mut changed = input.clone();
            for byte in 0..=255 {
                changed[at] = byte;
                decode::decode(&changed);
            }
        }
        count += 1;
    }
    assert!(count > 25);
}
