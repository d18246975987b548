//! Fuzzes the loader. Any input must either fail with one-line errors, or round-trip through the
//! output of `skein config show`.
//!
//! Three parts with a line `===` between them: the file, variables as `NAME=value`, changes as `key=value`.

use std::fs;
use std::path::PathBuf;

use broker_config::{Change, Changes, Effective, load_changed};

pub fn texts(data: &[u8]) {
    let Ok(text) = core::str::from_utf8(data) else {
        return;
    };
    let mut parts = text.splitn(3, "\n===\n");
    let mut part = || parts.next().unwrap_or_default();
    let (file, variables, changes) = (part(), part(), part());
    // An include could read an arbitrary file or device.
    if file.contains("include") {
        return;
    }
    let pairs = |text: &str| -> Vec<(String, String)> {
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    };
    let changes = changes_of(pairs(changes));
    let path = path();
    fs::write(&path, file).expect("there is room for a small file");
    let loaded = match load_changed(Some(&path), &changes, pairs(variables)) {
        Ok(loaded) => loaded,
        Err(error) => {
            assert!(!error.findings.is_empty(), "nothing is wrong");
            for finding in error.findings {
                let message = finding.to_string();
                assert!(
                    !message.trim().is_empty() && !message.contains('\n'),
                    "{message:?}"
                );
            }
            return;
        }
    };
    // Items of lists have no keys of their own.
    if loaded
        .values
        .iter()
        .any(|value| Changes::key(&value.path).is_none())
    {
        return;
    }
    let shown = loaded
        .values
        .iter()
        .map(|it| (it.path.clone(), it.text.clone()));
    let again = load_changed(None, &changes_of(shown.collect()), []);
    let again = again.expect("what holds can be written");
    let plain = |values: Vec<Effective>| -> Vec<_> {
        values
            .into_iter()
            .map(|value| (value.path, value.text))
            .collect()
    };
    assert_eq!(plain(again.values), plain(loaded.values));
}

fn changes_of(values: Vec<(String, String)>) -> Changes {
    let change = |(key, value): (String, String)| {
        let key = Changes::key(&key)?;
        let (by, at) = ("ada".to_owned(), "now".to_owned());
        Some((
            key,
            Change {
                value,
                by,
                at,
                scope: broker_config::Scope::Inherited,
            },
        ))
    };
    Changes(values.into_iter().filter_map(change).collect())
}

/// A file of this process.
fn path() -> PathBuf {
    std::env::temp_dir().join(format!("skein-fuzz-{}.conf", std::process::id()))
}
