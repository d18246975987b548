//! Runs the fuzz target on its corpus and on random mutations. `FUZZ_SECONDS` extends the run.
#![allow(
    clippy::disallowed_methods,
    reason = "the corpus is files, and the environment says for how long to go on"
)]

#[path = "../fuzz/texts.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod texts;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// Tokens that are significant to the parser.
const WORDS: [&str; 24] = [
    "{",
    "}",
    "[",
    "]",
    "=",
    ":",
    ".",
    ",",
    "\n",
    "\"",
    "\"\"\"",
    "${",
    "${?",
    "}",
    "#",
    "//",
    "+=",
    "\\",
    "infinity",
    "-1",
    "18446744073709551616",
    "\u{0}",
    "\u{fc}",
    "\n===\n",
];

fn corpus() -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus/texts");
    let entries = fs::read_dir(folder).expect("the corpus is committed");
    let mut paths: Vec<_> = entries
        .map(|entry| entry.expect("the folder can be read").path())
        .collect();
    paths.sort();
    let inputs = paths
        .iter()
        .map(|path| fs::read(path).expect("the corpus can be read"));
    inputs.collect()
}

#[test]
fn the_corpus_and_its_mutations_pass() {
    let inputs = corpus();
    assert!(inputs.len() >= 20);
    for input in &inputs {
        texts::texts(input);
    }
    let seconds = std::env::var("FUZZ_SECONDS")
        .ok()
        .and_then(|text| text.parse().ok());
    let (start, budget) = (Instant::now(), Duration::from_secs(seconds.unwrap_or(0)));
    let mut random = 1_u64;
    let mut next = |below: usize| {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        usize::try_from(random >> 33).expect("31 bits") % below.max(1)
    };
    let mut runs = 0;
    while runs < 400 || start.elapsed() < budget {
        let mut input = inputs[next(inputs.len())].clone();
        for _ in 0..=next(4) {
            let at = next(input.len() + 1);
            let word = WORDS[next(WORDS.len())].bytes();
            let end = (at + next(12)).min(input.len());
            match next(4) {
                0 => _ = input.splice(at..at, word),
                1 => _ = input.drain(at..end),
                2 => _ = input.splice(at..end, word),
                _ => {
                    let other = &inputs[next(inputs.len())];
                    let from = next(other.len());
                    let piece = other[from..].iter().take(40).copied();
                    input.splice(at..at, piece);
                }
            }
        }
        // Save the input, so that a failure can be reproduced.
        let saved = Path::new(env!("CARGO_TARGET_TMPDIR")).join("config-input");
        fs::write(saved, &input).expect("there is room for a small file");
        texts::texts(&input);
        runs += 1;
    }
    println!("{runs} inputs");
}
