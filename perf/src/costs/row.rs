//! The rows of `perf/costs.toml`.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use toml::{Table, Value};

use super::step::Step;
use crate::adapter::Values;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/costs.toml");

/// All rows, and the configuration that each broker starts from.
pub(super) struct Catalogue {
    pub(super) configs: BTreeMap<String, String>,
    pub(super) rows: Vec<Template>,
}

/// A row before its size and its placeholders are known.
pub(super) struct Template {
    /// The row at size 2, the least that makes a burst, for the fields that have no placeholders.
    pub(super) head: Row,
    table: Table,
}

/// One feature through one interface.
///
/// Any text may contain `{size}`, `{shards}`, `{work}` (a folder with `files` and a certificate) and the values of
/// the [server](super::fixture::Fixture). `"{size}"` alone is a number. A line with `{each}` is repeated for each
/// number below the size. `like = NAME` copies the keys that a row lacks from an earlier one.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Row {
    pub(super) name: String,
    /// The interface.
    pub(super) via: String,
    /// The unit of work.
    pub(super) per: String,
    /// The usual size, and what it counts.
    pub(super) size: u32,
    pub(super) of: String,
    /// Additional configuration of Skein, with the placeholders of an adapter. `{port4}` is for the listener of a
    /// gateway, or of the load generator's transport.
    #[serde(default)]
    pub(super) config: String,
    /// The other brokers that have the feature, each with its additional configuration.
    #[serde(default)]
    pub(super) peers: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) files: BTreeMap<String, String>,
    /// The kind of server that the row needs.
    pub(super) server: Option<String>,
    /// Whether a round lasts until the server has stored one record per unit.
    #[serde(default)]
    pub(super) stored: bool,
    /// Whether another Skein, which is not measured, listens at `{remote}`, whose port is `{remote_port}`.
    #[serde(default)]
    pub(super) remote: bool,
    #[serde(default = "number::<1>")]
    pub(super) shards: u32,
    #[serde(default = "number::<1>")]
    pub(super) nodes: u32,
    /// Steps before the load, which are not measured.
    #[serde(default)]
    pub(super) setup: Vec<Step>,
    pub(super) load: Step,
    /// How often the load is measured. The median counts.
    #[serde(default = "number::<3>")]
    pub(super) rounds: u32,
    /// Units of work per round, if they are not the load's messages, clients or requests.
    pub(super) units: Option<u32>,
    /// Steps after the last round, which prove that the load had its effect.
    #[serde(default)]
    pub(super) check: Vec<Step>,
}

/// A default value for serde.
pub(super) const fn number<const VALUE: u32>() -> u32 {
    VALUE
}

impl Catalogue {
    pub(super) fn load() -> Result<Self> {
        let text = fs::read_to_string(PATH).context("read perf/costs.toml")?;
        Self::parse(&text).context("read perf/costs.toml")
    }

    fn parse(text: &str) -> Result<Self> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct File {
            configs: BTreeMap<String, String>,
            row: Vec<Table>,
        }
        let File { configs, row } = toml::from_str(text)?;
        let mut rows = Vec::<Template>::new();
        for mut table in row {
            let named = |name: &Value| rows.iter().find(|it| it.table.get("name") == Some(name));
            let name = table.get("name").context("a row has no name")?.clone();
            ensure!(named(&name).is_none(), "two rows are named {name}");
            if let Some(like) = table.remove("like") {
                let model =
                    named(&like).with_context(|| format!("no earlier row is named {like}"))?;
                table = model.table.clone().into_iter().chain(table).collect();
            }
            let head =
                fill(&table, 2, &Values::default()).with_context(|| format!("row {name}"))?;
            rows.push(Template { head, table });
        }
        Ok(Self { configs, rows })
    }
}

impl Template {
    /// The line that `--list` prints and `--only` matches.
    pub(super) fn title(&self) -> String {
        format!("{}: {}", self.head.via, self.head.name)
    }

    /// The row at this size.
    pub(super) fn row(&self, size: u32, values: &Values) -> Result<Row> {
        let row = fill(&self.table, size, values)?;
        Ok(Row { size, ..row })
    }
}

fn fill(table: &Table, size: u32, values: &Values) -> Result<Row> {
    let mut row = Value::Table(table.clone());
    fill_value(&mut row, size, &values.clone().with("size", size));
    Ok(row.try_into()?)
}

fn fill_value(value: &mut Value, size: u32, values: &Values) {
    match value {
        Value::String(text) if text == "{size}" => *value = Value::Integer(size.into()),
        Value::String(text) => *text = repeat_lines(&values.fill(text), size),
        Value::Array(items) => items.iter_mut().for_each(|it| fill_value(it, size, values)),
        Value::Table(table) => table
            .iter_mut()
            .for_each(|it| fill_value(it.1, size, values)),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => {}
    }
}

fn repeat_lines(text: &str, size: u32) -> String {
    let mut repeated = String::new();
    for line in text.split_inclusive('\n') {
        let count = if line.contains("{each}") { size } else { 1 };
        repeated.extend((0..count).map(|it| line.replace("{each}", &it.to_string())));
    }
    repeated
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: &str = r#"
        configs = {}
        [[row]]
        name = "first"
        via = "MQTT"
        per = "second"
        size = 2
        of = "lines"
        config = "a {size}\nb {each} ${i}\n{work}"
        load.idle = {}
        [[row]]
        like = "first"
        name = "second"
        units = "{size}"
    "#;

    #[test]
    fn a_row_inherits_keys_and_grows_with_its_size() {
        let catalogue = Catalogue::parse(ROWS).unwrap();
        let values = Values::default().with("work", "/w");
        let row = catalogue.rows[1].row(3, &values).unwrap();
        assert_eq!(row.config, "a 3\nb 0 ${i}\nb 1 ${i}\nb 2 ${i}\n/w");
        assert_eq!((row.name.as_str(), row.units), ("second", Some(3)));
    }

    #[test]
    fn a_misspelt_key_names_its_row() {
        let error = Catalogue::parse(&ROWS.replace("units", "unit"))
            .err()
            .unwrap();
        let text = format!("{error:#}");
        assert!(
            text.contains(r#"row "second": unknown field `unit`"#),
            "{text}"
        );
    }

    #[test]
    fn every_row_depends_on_its_size_and_verifies_its_work() {
        for Template { head, table } in Catalogue::load().unwrap().rows {
            let text = Value::Table(table).to_string();
            assert!(
                text.contains("{size}") || text.contains("{each}"),
                "{}",
                head.name
            );
            let is_verified = head.load.is_verified() || head.stored || !head.check.is_empty();
            assert!(is_verified, "{}", head.name);
        }
    }
}
