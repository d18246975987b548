//! End-to-end tests of the gate, including injected regressions.
#![allow(clippy::disallowed_methods, reason = "runs a program and reads files")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

/// The figures of the mix that is counted soonest.
const FIGURES: &str = "^mix-qos0-(instructions|allocations)$";

fn gate(baseline: &Path, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_perf"))
        .args(["gate", "--baseline"])
        .arg(baseline)
        .args(arguments)
        .output()
        .expect("perf starts")
}

fn printed(output: &Output) -> String {
    let streams = [&output.stdout, &output.stderr];
    streams
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        .concat()
}

/// The words of the row of a figure.
fn row(output: &Output, figure: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let mut rows = text
        .lines()
        .map(|line| line.split_whitespace().map(str::to_owned).collect());
    let found = rows.find(|row: &Vec<String>| row.get(1).is_some_and(|name| name == figure));
    assert!(
        found.is_some(),
        "no row of {figure} in:\n{}",
        printed(output)
    );
    found.unwrap_or_default()
}

fn folder() -> (TempDir, PathBuf) {
    let folder = TempDir::new().expect("the directory is writable");
    let path = folder.path().join("baseline.toml");
    (folder, path)
}

#[test]
#[ignore = "needs Valgrind"]
fn only_injected_regressions_fail_the_gate() {
    let (_folder, baseline) = folder();
    let only = ["--only", FIGURES];
    let release = ["--update", "--release", "1.0"];
    let counted = gate(&baseline, &[&only[..], &release].concat());
    assert_eq!(counted.status.code(), Some(0), "{}", printed(&counted));
    let update = gate(
        &baseline,
        &[&only[..], &["--update", "--reason", "a test"]].concat(),
    );
    assert_eq!(update.status.code(), Some(0), "{}", printed(&update));
    let written = fs::read_to_string(&baseline).expect("it was written");
    assert!(!written.contains("a test"), "{written}");
    assert!(printed(&update).contains("\na test\nmix-qos0-"));

    let same = gate(&baseline, &only);
    assert_eq!(same.status.code(), Some(0), "{}", printed(&same));
    assert!(printed(&same).contains("the gate passed: 2 figures"));

    let plant = |what| gate(&baseline, &[&only[..], &["--plant", what]].concat());
    let allocation = plant("allocation");
    assert_eq!(
        allocation.status.code(),
        Some(3),
        "{}",
        printed(&allocation)
    );
    let words = row(&allocation, "mix-qos0-allocations");
    assert_eq!(words[0], "WORSE");
    let [now, before] = [&words[2], &words[3]].map(|word| word.parse::<f64>().expect("a number"));
    assert!((now - before - 1.0).abs() < 0.01, "{words:?}");
    assert!(printed(&allocation).contains("cost more than allowed: mix-qos0-"));
    assert!(printed(&allocation).contains("the gate failed"));

    let work = plant("work");
    assert_eq!(work.status.code(), Some(3), "{}", printed(&work));
    assert_eq!(row(&work, "mix-qos0-instructions")[0], "WORSE");
    assert_eq!(row(&work, "mix-qos0-allocations")[0], "ok");
}

#[test]
fn a_baseline_of_a_figure_that_does_not_exist_is_refused() {
    let (_folder, baseline) = folder();
    let text = "schema = 1\n[figures.nothing-bytes]\nvalue = 1.0\nunit = \"\"\ntolerance = 0.1\n";
    fs::write(&baseline, text).expect("the directory is writable");
    let output = gate(&baseline, &["--only", FIGURES]);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        printed(&output).contains("figures that do not exist: nothing-bytes"),
        "{}",
        printed(&output)
    );
}

#[test]
fn a_reason_needs_an_update_and_a_pattern_must_match() {
    let (_folder, baseline) = folder();
    for arguments in [
        &["--reason", "a test"],
        &["--only", "no-such-figure"],
        &["--only", "("],
    ] {
        let output = gate(&baseline, arguments);
        assert!(!output.status.success(), "{arguments:?}");
        assert!(!baseline.exists());
    }
}
