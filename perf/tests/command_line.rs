//! Command line usage and error messages.
#![allow(clippy::disallowed_methods, reason = "drives a process")]

use std::os::unix::fs::symlink;
use std::process::{Command, Output};

fn perf(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_perf"));
    command.args(arguments).output().expect("perf starts")
}

/// The standard error of a command that must fail.
fn error_output(arguments: &[&str]) -> String {
    let output = perf(arguments);
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn every_broker_is_listed_with_its_version_or_a_way_to_get_it() {
    let output = perf(&["brokers"]);
    assert!(output.status.success());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(text.lines().count(), 17, "{text}");
    for line in text.lines() {
        let (name, rest) = line.split_once(' ').expect("a name and more");
        let is_here = rest.contains(" at /");
        assert!(
            is_here || rest.contains("not installed; "),
            "{name}: {rest}"
        );
    }
}

#[test]
fn an_unknown_broker_lists_the_known_ones() {
    let printed = error_output(&["start", "nonsense"]);
    assert!(
        printed.contains("unknown broker nonsense; choose from aedes, emqx"),
        "{printed}"
    );
}

#[test]
#[cfg(debug_assertions)]
fn a_debug_build_does_not_compare() {
    let printed = error_output(&["compare", "--brokers", "skein"]);
    assert!(printed.contains("this is a debug build"), "{printed}");
}

#[test]
fn usage_errors_precede_measurements() {
    let printed = error_output(&["compare", "--unoptimised", "--brokers", "emqx,emqx"]);
    assert!(printed.contains("emqx is named twice"), "{printed}");
    let output = Command::new(env!("CARGO_BIN_EXE_perf"))
        .args(["compare", "--unoptimised", "--brokers", "mosquitto"])
        .args(["--baseline", "nonsense"])
        .env("SKEIN_PERF_MOSQUITTO", "/bin/true")
        .output()
        .expect("perf starts");
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        printed.contains("the baseline nonsense is not among"),
        "{printed}"
    );
}

#[test]
fn costs_lists_the_rows_that_match() {
    let output = perf(&["costs", "--list", "--only", "^MQTT: .*LDAP"]);
    assert_eq!(output.stdout, b"MQTT: Login by LDAP\n");
    let printed = error_output(&["costs", "--only", "nonsense"]);
    assert!(printed.contains("no row matches"), "{printed}");
}

#[test]
fn costs_shows_each_failure_and_measures_the_other_rows() {
    let programs = tempfile::tempdir().expect("there is a temporary directory");
    for name in ["skein", "loadgen"] {
        symlink("/bin/false", programs.path().join(name)).expect("the directory is writable");
    }
    let output = Command::new(env!("CARGO_BIN_EXE_perf"))
        .args(["costs", "--only", "JWT|LDAP"])
        .env("SKEIN_PERF_PROGRAMS", programs.path())
        .env("XDG_CACHE_HOME", programs.path())
        .envs(["MOSQUITTO", "FLASHMQ"].map(|it| (format!("SKEIN_PERF_{it}"), "/bin/false")))
        .output()
        .expect("perf starts");
    assert_eq!(output.status.code(), Some(1));
    let table = String::from_utf8_lossy(&output.stdout).into_owned();
    for row in [
        "| JWT | MQTT | login | 30 clients | failed: at size 30: ",
        "| Login by LDAP | MQTT | login | 30 clients | ldap-users is not installed |",
    ] {
        assert!(table.contains(row), "{table}");
    }
}

#[test]
fn fleet_fails_if_none_of_its_brokers_is_installed() {
    let programs = tempfile::tempdir().expect("there is a temporary directory");
    for name in ["skein", "loadgen"] {
        symlink("/bin/false", programs.path().join(name)).expect("the directory is writable");
    }
    let output = Command::new(env!("CARGO_BIN_EXE_perf"))
        .args(["fleet", "--brokers", "aedes", "--variants", "base"])
        .env("SKEIN_PERF_PROGRAMS", programs.path())
        .env("XDG_CACHE_HOME", programs.path())
        .output()
        .expect("perf starts");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(printed.contains("none of the brokers"), "{printed}");
}
