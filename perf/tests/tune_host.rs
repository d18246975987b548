//! Dry run, apply and revert of `scripts/tune-host` on a fake system root.
#![allow(
    clippy::disallowed_methods,
    reason = "runs a script and reads what it wrote"
)]

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// Path, initial value and expected value of each setting.
const SETTINGS: [(&str, &str, &str); 7] = [
    // A value above the target is kept.
    ("proc/sys/fs/nr_open", "2000000", "2000000"),
    ("proc/sys/net/core/somaxconn", "4096", "65535"),
    (
        "proc/sys/net/ipv4/ip_local_port_range",
        "32768\t60999",
        "10240 65535",
    ),
    (
        "sys/kernel/mm/transparent_hugepage/enabled",
        "[always] madvise never",
        "madvise",
    ),
    (
        "sys/devices/system/cpu/cpu1/cpufreq/scaling_governor",
        "powersave",
        "performance",
    ),
    ("proc/irq/7/smp_affinity_list", "0-1", "0"),
    ("proc/sys/net/core/busy_poll", "0", "50"),
];

fn machine() -> TempDir {
    let machine = TempDir::new().expect("the directory is writable");
    for (path, is, _) in SETTINGS {
        let path = machine.path().join(path);
        fs::create_dir_all(path.parent().expect("it is in a folder"))
            .expect("the directory is writable");
        fs::write(path, format!("{is}\n")).expect("the directory is writable");
    }
    machine
}

fn values(machine: &Path) -> Vec<String> {
    let read = |path| fs::read_to_string(machine.join(path)).expect("it is there");
    let values = SETTINGS.map(|(path, ..)| read(path).trim_end().to_owned());
    values.into()
}

/// Runs the script from a shell of its own, whose limit of open files it may change.
fn tune(machine: &Path, option: &str) -> String {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/tune-host");
    let output = Command::new("sh")
        .args(["-c", "\"$0\" $1; exit $?"])
        .arg(script)
        .arg(option)
        .env("SKEIN_TUNE_HOST_SYSTEM", machine)
        .env("SKEIN_TUNE_HOST_OLD", machine.join("old"))
        .output()
        .expect("there is a shell");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{output:?}");
    printed
}

/// The words of the row about this setting.
#[track_caller]
fn row<'a>(printed: &'a str, setting: &str) -> &'a str {
    let row = printed.lines().find_map(|line| line.strip_prefix(setting));
    assert!(row.is_some(), "no row of {setting} in:\n{printed}");
    row.unwrap_or_default()
}

#[test]
fn the_default_is_a_dry_run() {
    let machine = machine();
    let before = values(machine.path());
    let printed = tune(machine.path(), "");
    assert!(row(&printed, "files a process").contains("as it should be"));
    assert!(row(&printed, "accept backlog").contains("would be set"));
    assert!(row(&printed, "governor of cpu1").contains("powersave"));
    assert!(row(&printed, "interrupts").contains("would be moved"));
    assert!(row(&printed, "largest send buffer").contains("not here"));
    assert_eq!(values(machine.path()), before);
}

#[test]
fn revert_restores_the_values_before_the_first_apply() {
    let machine = machine();
    let printed = tune(machine.path(), "--apply");
    assert!(
        row(&printed, "accept backlog").ends_with("set"),
        "{printed}"
    );
    let wanted = SETTINGS.map(|(_, _, wanted)| wanted.to_owned());
    assert_eq!(values(machine.path()), wanted);
    let again = tune(machine.path(), "--apply");
    assert!(row(&again, "accept backlog").contains("as it should be"));

    tune(machine.path(), "--revert");
    // Revert writes only the selected word of a list, and separates ranges with a space.
    let was = SETTINGS.map(|(_, is, _)| match is {
        "[always] madvise never" => "always".to_owned(),
        other => other.replace('\t', " "),
    });
    assert_eq!(values(machine.path()), was);
    assert!(tune(machine.path(), "--revert").contains("nothing to revert"));
}
