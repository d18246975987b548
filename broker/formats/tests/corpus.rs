//! Runs the fuzz targets over their corpora, and over mutations of them from a fixed seed.

#[path = "../fuzz/decoders.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod decoders;

use core::cell::Cell;
use std::fs;
use std::path::Path;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

const CASES: u32 = 3000;

#[expect(clippy::disallowed_methods, reason = "the corpus is files")]
fn corpus(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus");
    let entries = fs::read_dir(folder.join(name)).unwrap();
    let mut inputs: Vec<_> = entries
        .map(|entry| fs::read(entry.unwrap().path()).unwrap())
        .collect();
    inputs.sort();
    inputs
}

fn check(name: &str, target: fn(&[u8]) -> bool) {
    let corpus = corpus(name);
    let valid: Vec<_> = corpus.into_iter().filter(|input| target(input)).collect();
    assert!(valid.len() >= 3, "the corpus has valid data");
    let edit = (any::<Index>(), 0..3_usize, prop::option::of(any::<u8>()));
    let inputs = (select(valid), prop::collection::vec(edit, 1..4));
    let config = Config {
        cases: CASES,
        failure_persistence: None,
        ..Config::default()
    };
    let seeded = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let decoded = Cell::new(0);
    let outcome = TestRunner::new_with_rng(config, seeded).run(&inputs, |(mut bytes, edits)| {
        for (at, removed, inserted) in edits {
            let at = at.index(bytes.len() + 1);
            bytes.splice(at..bytes.len().min(at + removed), inserted);
        }
        decoded.set(decoded.get() + u32::from(target(&bytes)));
        Ok(())
    });
    outcome.unwrap();
    let share = 100 * decoded.get() / CASES;
    assert!((3..97).contains(&share), "{share}% of them were valid");
}

#[test]
fn damaged_protobuf_data_is_refused_or_survives_a_round_trip() {
    check("protobuf", decoders::protobuf);
}

#[test]
fn damaged_avro_data_is_refused_or_survives_a_round_trip() {
    check("avro", decoders::avro);
}
