//! Replays the corpus of the fuzz target.
#![allow(
    clippy::disallowed_methods,
    reason = "the corpus is files, and the clock needs a start"
)]

#[path = "corpus/play.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod play;

use std::path::Path;

#[test]
fn the_corpus_of_datagrams_holds() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus/datagrams");
    let entries = std::fs::read_dir(&folder).expect("the corpus is committed");
    let paths = entries.map(|entry| entry.expect("the folder can be read").path());
    let scripts = paths.map(|path| std::fs::read(path).expect("the corpus can be read"));
    assert!(scripts.map(|script| play::play(&script)).count() >= 8);
}
