//! Output files, live metrics, signals and error messages.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::harness::{
    Program, free_address, loadgen, scrape_until, scratch, signal, stage, wait_for_stage,
};
use super::server;

tests! {
    sigusr1_ends_one_stage,
    all_files_are_written_and_read_again,
    metrics_are_served_during_a_run,
    a_watched_process_that_dies_is_named_in_the_report,
    ctrl_c_ends_early_with_a_report_that_says_so,
    startup_errors_are_one_line,
    a_silent_broker_is_distinguished_from_an_unreachable_one,
    a_failed_run_preserves_existing_files,
    list_shows_the_built_in_scenarios
}

fn all_files_are_written_and_read_again() {
    let server = server();
    let folder = scratch("outputs");
    let at = |name: &str| folder.join(name).display().to_string();
    // Existing files are overwritten.
    fs::create_dir(folder.join("logs")).unwrap();
    for old in ["a.json", "logs/measure.intended.hlog"] {
        fs::write(folder.join(old), "Tag=old\n".repeat(99_999)).unwrap();
    }
    let arguments = format!(
        "p2p --pairs 2 -r 200 --warm-up 0 -d 3s --interval 250ms --broker-pid {} --json {} \
         --html {} --hdr {}",
        server.pid(),
        at("a.json"),
        at("a.html"),
        at("logs")
    );
    let finished = loadgen(&arguments, server.address());
    assert_eq!(finished.code, 0, "{}", finished.errors);
    assert!(finished.output.contains("p2p"), "{}", finished.output);
    assert_eq!(finished.errors, "", "no progress without a terminal");
    let report: Value = serde_json::from_str(&fs::read_to_string(at("a.json")).unwrap()).unwrap();
    let measured = stage(&report, "measure");
    assert!(
        measured["intervals"].as_array().unwrap().len() >= 4,
        "{measured}"
    );
    let broker = &measured["broker"];
    assert!(broker["cpu_s"].as_f64().unwrap() > 0.0, "{broker}");
    assert!(
        broker["resident_bytes_max"].as_u64().unwrap() > 100_000,
        "{broker}"
    );
    let log = fs::read_to_string(folder.join("logs/measure.intended.hlog")).unwrap();
    assert!(
        (4..99).contains(&log.lines().filter(|line| line.starts_with("Tag=")).count()),
        "{log}"
    );
    let html = fs::read_to_string(at("a.html")).unwrap();
    assert!(
        html.contains("<svg") && !html.contains("http://"),
        "a page that needs nothing"
    );
    let comparison = format!(
        "report {} {} --html {}",
        at("a.json"),
        at("a.json"),
        at("b.html")
    );
    let finished = Program::spawn(&comparison).finish();
    assert_eq!(finished.code, 0, "{}", finished.errors);
    assert!(finished.output.contains("p2p"), "{}", finished.output);
    assert!(fs::read_to_string(at("b.html")).unwrap().contains("<svg"));
    fs::remove_dir_all(folder).unwrap();
}

fn metrics_are_served_during_a_run() {
    let server = server();
    let arguments = "p2p --pairs 2 -r 200 --warm-up 0 -d 60s";
    let (_program, metrics) = Program::start_until("measure", arguments, server.address());
    let response = scrape_until(metrics, "/metrics", "delivered");
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    assert!(scrape_until(metrics, "/other", "HTTP").starts_with("HTTP/1.1 404"));
}

fn a_watched_process_that_dies_is_named_in_the_report() {
    let server = server();
    let mut watched = Command::new("sleep").arg("60").spawn().unwrap();
    let pid = watched.id();
    let arguments = format!("p2p --pairs 2 -r 500 --warm-up 0 -d 4s --broker-pid {pid}");
    let (program, _) = Program::start_until("measure", &arguments, server.address());
    watched.kill().unwrap();
    watched.wait().unwrap();
    let report = program.finish().report(0);
    let warnings = report["warnings"].to_string();
    let expected = format!("measure: process {pid} of the broker ended");
    assert_eq!(warnings.matches(&expected).count(), 1, "{warnings}");
    assert_eq!(report["verdict"], "spoiled");
}

fn ctrl_c_ends_early_with_a_report_that_says_so() {
    let server = server();
    let (program, _) = Program::start_until(
        "measure",
        "p2p --pairs 2 -r 500 --warm-up 0 -d 60s",
        server.address(),
    );
    // `timeout` signals twice. Stopping the program makes both signals arrive together.
    for next in [
        Signal::SIGSTOP,
        Signal::SIGINT,
        Signal::SIGTERM,
        Signal::SIGCONT,
    ] {
        signal(program.pid(), next);
    }
    let report = program.finish().report(0);
    let warnings = report["warnings"].to_string();
    assert!(warnings.contains("interrupted after"), "{warnings}");
    assert_eq!(report["checks"]["lost"], 0, "{report}");
    assert!(report["checks"]["delivered"].as_u64().unwrap() > 0);
}

fn startup_errors_are_one_line() {
    if scripts_testkit::ran_in_own_process() {
        return;
    }
    // Some containers allow a billion open files, which no run exceeds.
    let files = getrlimit(Resource::RLIMIT_NOFILE).unwrap().1.min(1 << 20);
    setrlimit(Resource::RLIMIT_NOFILE, files, files).unwrap();
    let server = server();
    let closed = free_address();
    for (arguments, address, reason) in [
        ("p2p -d 1s", closed, "Connection refused"),
        ("p2p --pairs 3000000", server.address(), "--processes"),
        (
            "idle -c 60000 --processes 100",
            server.address(),
            "--source 127.0.1.1-127.0.1.3",
        ),
        ("fan-in -w 5 --processes 2", server.address(), "--threads"),
        (
            "p2p --broker-pid 4194305",
            server.address(),
            "monitor process 4194305",
        ),
        (
            "run no-such-file.toml",
            server.address(),
            "no-such-file.toml",
        ),
        (
            "run persistent-sessions -d 5s",
            server.address(),
            "--duration",
        ),
        (
            "p2p --html /no/such/folder/a.html",
            server.address(),
            "/no/such/folder/a.html",
        ),
    ] {
        let finished = loadgen(arguments, address);
        assert_eq!(finished.code, 1, "{arguments}: {}", finished.output);
        let errors = finished.errors;
        assert!(
            errors.contains(reason) && errors.lines().count() == 1,
            "{errors}"
        );
        assert!(errors.starts_with("loadgen: "), "{errors}");
    }
    let finished = loadgen("p2p --no-such-option", server.address());
    assert_eq!(finished.code, 1, "{}", finished.errors);
    let finished = loadgen("run idle-1m --rate 5", server.address());
    assert_eq!(finished.code, 1, "{}", finished.errors);
    assert!(finished.errors.contains("--rate"), "{}", finished.errors);
    let finished = Program::spawn("p2p --help").finish();
    assert!(finished.code == 0 && finished.output.contains("--pairs"));
}

fn a_silent_broker_is_distinguished_from_an_unreachable_one() {
    // The kernel completes the TCP handshakes, but nothing accepts the connections.
    let silent = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let address = silent.local_addr().unwrap();
    let finished = loadgen("connect -c 7 --mode cycle --warm-up 300ms", address);
    assert_eq!(finished.code, 1, "{}", finished.output);
    let (_, rest) = finished.errors.split_once("no answer in ").unwrap();
    let (seconds, rest) = rest.split_once(" s ").unwrap();
    assert!(seconds.parse::<f64>().unwrap() >= 0.3, "{seconds}");
    assert!(
        rest.starts_with("to 7 attempts, 7 of which TCP opened"),
        "{rest}"
    );
}

fn a_failed_run_preserves_existing_files() {
    let folder = scratch("older");
    let (older, new) = (folder.join("older.json"), folder.join("new.json"));
    fs::write(&older, "older").unwrap();
    let closed = free_address();
    for path in [&older, &new] {
        let arguments = format!("p2p -d 1s --json {}", path.display());
        assert_eq!(loadgen(&arguments, closed).code, 1);
    }
    assert_eq!(fs::read_to_string(&older).unwrap(), "older");
    assert!(!new.exists());
    fs::remove_dir_all(folder).unwrap();
}

fn list_shows_the_built_in_scenarios() {
    let finished = Program::spawn("list").finish();
    assert_eq!(finished.code, 0);
    assert!(
        finished.output.contains("fan-out-5-to-1000\n"),
        "{}",
        finished.output
    );
}

fn sigusr1_ends_one_stage() {
    let server = server();
    let arguments = "p2p --pairs 1 --rate 10 --warm-up 1h --duration 1h --drain 60s";
    let (program, metrics) = Program::start_until("warm-up", arguments, server.address());
    signal(program.pid(), Signal::SIGUSR1);
    wait_for_stage(metrics, "measure");
    signal(program.pid(), Signal::SIGUSR1);
    let warnings = program.finish().report(0)["warnings"].to_string();
    assert!(!warnings.contains("interrupted"), "{warnings}");
}
