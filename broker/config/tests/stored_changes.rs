//! The format of `changes.json`, also after a crash or damage. The sample is a stored format: keep it unchanged.

use std::fs;

use broker_config::{CHANGES_FILE, Change, Changes, Scope, load_effective};

const SAMPLE: &str = include_str!("samples/changes.txt");

/// The changes of the sample before its records, and after each.
fn versions() -> [Changes; 3] {
    let entry = |key: &str, value: &str, scope| {
        let change = Change {
            value: value.to_owned(),
            by: "Zoë".to_owned(),
            at: "now".to_owned(),
            scope,
        };
        (key.to_owned(), change)
    };
    let info = entry("log.level", "info", Scope::Node);
    let debug = entry("log.level", "\"debug\"\n", Scope::Cluster(0x1f));
    let inflight = entry("mqtt.max_inflight", "7", Scope::Inherited);
    let weight = entry("node.weight", "2", Scope::Node);
    [
        Changes([info.clone(), inflight.clone()].into()),
        Changes([info, inflight, weight.clone()].into()),
        Changes([debug, weight].into()),
    ]
}

/// The sample's first object and its two records.
fn parts() -> [String; 3] {
    let [first, second, third] = versions();
    [
        first.to_string(),
        first.record_for(&second),
        second.record_for(&third),
    ]
}

#[test]
fn the_sample_with_appended_records_is_written_and_read() {
    let [_, _, last] = versions();
    assert_eq!(parts().concat(), SAMPLE);
    assert!(!Changes::is_compacted(SAMPLE.as_bytes()));
    assert!(Changes::is_compacted(last.to_string().as_bytes()));
    assert_eq!(Changes::parse(SAMPLE), Some(last));
}

#[test]
fn a_torn_record_leaves_the_version_before_it() {
    let ([_, before, _], [_, _, record]) = (versions(), parts());
    let (start, end) = (SAMPLE.len() - record.len(), SAMPLE.len() - 1);
    for cut in start..end {
        let shortened = SAMPLE.as_bytes()[..cut].to_vec();
        let [mut without_start, mut without_end] = [SAMPLE; 2].map(Vec::from);
        without_start[start..=cut].fill(0);
        without_end[cut..].fill(0);
        for content in [shortened, without_start, without_end] {
            assert_eq!(Changes::parse(content).as_ref(), Some(&before), "{cut}");
        }
    }
}

#[test]
fn other_damage_is_an_error_that_names_the_file() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join(CHANGES_FILE);
    let data_dir = folder.path().display().to_string();
    let [all, first, last] = parts();
    for content in [
        all[..20].to_owned(),
        format!("{all}{}\n{last}", &first[..20]),
        format!("{all}\0\0\0{}{last}", &first[3..]),
        format!("{all}{first}{}\n", &last[..20]),
        format!("{all}{first}nonsense"),
        format!("{all}{{\"a\":1}}\n"),
    ] {
        fs::write(&file, &content).expect("written");
        let variable = ("SKEIN__NODE__DATA_DIR".to_owned(), data_dir.clone());
        let error = load_effective(None, [variable]).expect_err(&content);
        let error = error.to_string();
        let is_named = error.contains(CHANGES_FILE);
        assert!(is_named && error.contains("format"), "{error}");
    }
}
