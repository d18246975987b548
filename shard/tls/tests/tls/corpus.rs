//! Replays the corpus of the fuzz target.

use std::fs;
use std::path::Path;

use crate::play::play;

#[test]
fn the_corpus_of_records_holds_with_every_suite() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus/records");
    let entries: Vec<_> = fs::read_dir(folder).unwrap().collect();
    assert!(entries.len() >= 12);
    for entry in entries {
        let path = entry.unwrap().path();
        let mut script = fs::read(&path).unwrap();
        for suite in 0..6 {
            println!("{} with suite {suite}", path.display());
            script[0] = suite;
            play(&script);
        }
    }
}

#[test]
fn the_corpus_of_tlcp_holds_with_every_suite() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus/tlcp");
    let entries: Vec<_> = fs::read_dir(folder).unwrap().collect();
    assert!(entries.len() >= 12);
    for entry in entries {
        let path = entry.unwrap().path();
        let mut script = fs::read(&path).unwrap();
        for suite in 0..4 {
            println!("{} with suite {suite}", path.display());
            script[0] = suite;
            crate::tlcp_play::play(&script);
        }
    }
}
