//! Runs the fuzz targets over their corpora.

#[path = "../fuzz/evaluate.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
pub(crate) mod evaluate;
#[path = "../fuzz/parse.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
pub(crate) mod parse;

use std::path::Path;

/// Runs `target` over each file in its corpus, and returns how many there were.
#[expect(clippy::disallowed_methods, reason = "the corpus is files")]
fn replay(name: &str, target: fn(&[u8])) -> usize {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fuzz/corpus")
        .join(name);
    let entries = std::fs::read_dir(&folder).expect("the corpus is committed");
    let paths = entries.map(|entry| entry.expect("the folder can be read").path());
    let inputs = paths.map(|path| std::fs::read(path).expect("the corpus can be read"));
    inputs.map(|input| target(&input)).count()
}

#[test]
fn the_corpus_of_parse_holds() {
    assert!(replay("parse", parse::parse) > 20);
}

#[test]
fn the_corpus_of_evaluate_holds() {
    assert!(replay("evaluate", evaluate::evaluate) > 20);
}
