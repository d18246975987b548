//! The servers that the measured action writes to.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;
use std::{env, thread};

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;
use serde_json::json;

use crate::interrupt::Interrupt;
use crate::process::Running;

/// How long a connection or a backlog may take.
const WAIT_MAX: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    PostgreSql(SocketAddr),
    Kafka(SocketAddr),
}

impl Target {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::PostgreSql(_) => "PostgreSQL",
            Self::Kafka(_) => "Kafka",
        }
    }

    const fn kind(self) -> &'static str {
        match self {
            Self::PostgreSql(_) => "pgsql",
            Self::Kafka(_) => "kafka_producer",
        }
    }

    /// A rule for `out/+` with an action that has the default batching.
    pub(super) fn config(self) -> String {
        let variable = |name| env::var(name).unwrap_or_else(|_| "postgres".to_owned());
        let (connector, parameters) = match self {
            Self::PostgreSql(server) => (
                json!({
                    "server": server,
                    "database": variable("PGDATABASE"),
                    "username": variable("PGUSER"),
                    "password": env::var("PGPASSWORD").unwrap_or_default(),
                }),
                json!({"sql": "INSERT INTO skein_perf VALUES (${clientid}, ${payload})"}),
            ),
            Self::Kafka(server) => (
                json!({"bootstrap_hosts": server, "allow_auto_topic_creation": true}),
                json!({"topic": "skein-perf", "message": {"value": "${payload}"}}),
            ),
        };
        let options = json!({"max_buffer_bytes": "32GB", "health_check_interval": "1s"});
        let action =
            json!({"connector": "perf", "parameters": parameters, "resource_opts": options});
        let kind = self.kind();
        let sql = r#"SELECT clientid, payload FROM "out/+""#;
        let rule = json!({"sql": sql, "actions": [format!("{kind}:perf")]});
        format!(
            "connectors.{kind}.perf = {connector}\nactions.{kind}.perf = {action}\n\
             rule_engine.rules.perf = {rule}\n"
        )
    }

    /// Replaces the table by an empty one.
    pub(super) fn clear(self) -> Result<()> {
        if let Self::PostgreSql(server) = self {
            let create = "CREATE TABLE skein_perf (clientid text, payload bytea)";
            psql(
                server,
                &format!("DROP TABLE IF EXISTS skein_perf; {create}"),
            )?;
        }
        Ok(())
    }

    /// How many of `count` different messages the table lacks. Kafka is not read back.
    pub(super) fn lost(self, count: u64) -> Result<u64> {
        let Self::PostgreSql(server) = self else {
            return Ok(0);
        };
        let rows = psql(
            server,
            "SELECT count(DISTINCT (clientid, payload)) FROM skein_perf",
        )?;
        Ok(count.saturating_sub(rows.trim().parse().context("count the rows")?))
    }

    pub(super) fn await_connection(self, broker: &Running, interrupt: &Interrupt) -> Result<()> {
        let metric = format!(
            "skein_bridge_up{{role=\"action\",id=\"{}:perf\"}}",
            self.kind()
        );
        await_value(broker, &metric, 1.0, interrupt)
    }

    pub(super) fn await_confirmation(
        self,
        broker: &Running,
        count: u64,
        interrupt: &Interrupt,
    ) -> Result<()> {
        let metric = format!("skein_action_success_total{{id=\"{}:perf\"}}", self.kind());
        await_value(broker, &metric, float(count), interrupt)
    }
}

fn await_value(broker: &Running, metric: &str, least: f64, interrupt: &Interrupt) -> Result<()> {
    let result = interrupt.wait_for(&format!("{metric} to reach {least}"), WAIT_MAX, || {
        thread::sleep(Duration::from_millis(40));
        // The API opens after the MQTT listeners, and a bridge's metrics appear later still.
        Ok((broker.metric(metric).unwrap_or(0.0) >= least).then_some(()))
    });
    result.with_context(|| broker.log_tail())
}

fn psql(server: SocketAddr, statement: &str) -> Result<String> {
    let (host, port) = (server.ip().to_string(), server.port().to_string());
    let mut command = Command::new("psql");
    for name in ["PGUSER", "PGDATABASE"] {
        command.env(name, env::var_os(name).unwrap_or_else(|| "postgres".into()));
    }
    command.args(["-XqAtw", "-h", &host, "-p", &port, "-c", statement]);
    let output = command.output().context("run psql")?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
