//! The fleet's users and ACL rules in the built-in database.

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use loadgen_report::units::float;

use super::logs::keeping_logs;
use crate::bench::{Bench, skein};
use crate::build::BROKER;
use crate::metrics::Metrics;
use crate::process::Running;

/// The readiness probe has no password, so the fleet has its own listener.
pub(super) const AUTHENTICATION: &str = r#"
authentication = [{backend = built_in_database, password_hash_algorithm.name = sha256}]
listeners.tcp.default.enable_authn = false
listeners.tcp.fleet.bind = "127.0.0.1:{port4}"
"#;
pub(super) const AUTHORIZATION: &str = "authorization.sources = [{type = built_in_database}]\n";

/// The superuser of consumers and command senders, and the password of all users.
pub(super) const BACKEND: &str = "backend";
pub(super) const PASSWORD: &str = "a-secret-of-this-run";

const TIMEOUT: Duration = Duration::from_mins(3);

/// Directs further loads to the listener that checks passwords.
pub(super) fn use_login_listener(node: &mut Running) {
    node.address = node.others[2];
}

/// Gives each device `dNUMBER` a user and two ACL rules.
pub(super) fn enrol(bench: &Bench, nodes: &[Running], devices: Range<u32>) -> Result<()> {
    let mut users = format!("user_id,password,is_superuser\n{BACKEND},{PASSWORD},true\n");
    for number in devices.clone() {
        writeln!(users, "d{number},{PASSWORD},false")?;
    }
    import(bench, nodes, "users", &users)?;
    allow(bench, nodes, "user", devices.map(|it| format!("d{it}")))
}

/// Adds two ACL rules for each name. `kind` is `user` or `client`.
pub(super) fn allow(
    bench: &Bench,
    nodes: &[Running],
    kind: &str,
    names: impl Iterator<Item = String>,
) -> Result<()> {
    let mut rules = String::new();
    for name in names {
        writeln!(rules, "allow {kind} {name} publish fleet/{name}/#")?;
        writeln!(
            rules,
            "allow {kind} {name} subscribe fleet/{name}/commands/#"
        )?;
    }
    import(bench, nodes, "acl", &rules)
}

/// The size of a user and its rules in the store's table files.
pub(super) fn disk_bytes(bench: &Bench, records: u32) -> Result<f64> {
    let config = format!("{AUTHENTICATION}{AUTHORIZATION}store.memory_bytes = 8MB");
    let mut nodes = [bench.start(&skein(&config)?)?];
    let mut grow = |devices| -> Result<f64> {
        keeping_logs(&mut nodes, |nodes| enrol(bench, nodes, devices))?;
        nodes[0].settle();
        Ok(float(table_bytes(
            &nodes[0].log_path().with_file_name("data"),
        )))
    };
    let (few, many) = (records / 8, records / 2);
    let (before, after) = (grow(0..few)?, grow(few..many)?);
    Ok((after - before) / f64::from(many - few))
}

/// Imports on every node, so that none is still waiting for its copy afterwards.
fn import(bench: &Bench, nodes: &[Running], table: &str, text: &str) -> Result<()> {
    for node in nodes {
        // The API opens after the MQTT listeners.
        let scrape = || Ok(Metrics::scrape(node.others[0]).ok());
        bench.interrupt.wait_for("the API", TIMEOUT, scrape)?;
        let [file, config] = [table, "data/skein.conf"]
            .map(|name| node.log_path().with_file_name(name).display().to_string());
        fs::write(&file, text)?;
        bench.output(
            BROKER,
            &[table, "import", &file, "--config", &config],
            TIMEOUT,
        )?;
    }
    Ok(())
}

fn table_bytes(path: &Path) -> u64 {
    if path.extension().is_some_and(|it| it == "sst") {
        return path.metadata().map_or(0, |it| it.len());
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.map(|it| table_bytes(&it.path())).sum()
}
