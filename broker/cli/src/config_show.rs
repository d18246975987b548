//! `skein config show` and `skein config get`.

use std::io::{self, Write};
use std::path::Path;

use broker_api::ConfigValue;
use broker_config::value::literal;
use broker_config::{Effective, json_of};
use serde_json::{Value, json};

use crate::broker::{Broker, CliError, default_config, outcome};
use crate::config_diff::origin;
use crate::{ApiArguments, Outcome};

/// The widest key and value whose origin is aligned. A wider row, such as a certificate, does not pad the others.
const ALIGNED_BYTES_MAX: usize = 64;

/// Prints the effective values of a running broker. If no local one responds, warns and falls back to
/// [`config_show`].
pub(crate) fn show(
    api: &ApiArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    json: bool,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let environment: Vec<_> = environment.into_iter().collect();
    let broker = Broker::find(api, environment.iter().cloned());
    let result = broker.map_err(CliError::Failed).and_then(|broker| {
        let values = broker.read("/api/v5/configs")?;
        Ok((broker, values))
    });
    match result {
        Ok((_, values)) if json => writeln!(out, "{values:#}").map(|()| Outcome::Done),
        Ok((broker, values)) => {
            writeln!(out, "# The broker at {}", broker.address())?;
            let rows = values.as_array().into_iter().flatten().map(row);
            write(&rows.collect::<Vec<_>>(), out)
        }
        Err(CliError::Failed(why)) if api.url.is_none() => {
            writeln!(
                errors,
                "skein: {why}\nskein: no broker responds, so these values come from the files and this command's environment"
            )?;
            config_show(
                api.config.as_deref().or_else(default_config),
                environment,
                json,
                out,
            )
        }
        Err(error) => outcome(Err(error), errors),
    }
}

/// Prints the values that the broker would start with, and their origins, as HOCON or JSON. Prints
/// the errors instead if the configuration is invalid.
///
/// # Errors
///
/// Only if `out` fails.
pub fn config_show(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    json: bool,
    out: &mut dyn Write,
) -> io::Result<Outcome> {
    let values: Vec<_> = match broker_config::load_effective(file, environment) {
        Ok(loaded) => loaded.values.iter().map(Effective::masked).collect(),
        Err(error) => {
            writeln!(out, "{error}")?;
            return Ok(Outcome::Refused);
        }
    };
    if json {
        let values: Vec<_> = values.iter().map(ConfigValue::from).collect();
        writeln!(out, "{:#}", json!(values))?;
        return Ok(Outcome::Done);
    }
    let row = |Effective { path, text, origin }| [path, text, origin.to_string()];
    write(&values.into_iter().map(row).collect::<Vec<_>>(), out)
}

/// Prints the bare value of a key, or the rows of a section or list.
pub(crate) fn get(
    broker: &Broker,
    name: &str,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let values = broker.read("/api/v5/configs")?;
    let is_selected = |value: &&Value| {
        let rest = value["key"].as_str().and_then(|key| key.strip_prefix(name));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    let values = values.as_array().into_iter().flatten();
    let field = values.clone().find_map(|entry| field_of(entry, name));
    let selected: Vec<_> = values.filter(is_selected).chain(&field).collect();
    match selected.as_slice() {
        [] => {
            let why =
                format!("`{name}` is unknown or not set; `skein config show` lists all values");
            return Err(CliError::Refused(why));
        }
        all if json => all.iter().try_for_each(|it| writeln!(out, "{it}"))?,
        [one] if one["key"] == name => match one["value"].as_str() {
            Some(text) => writeln!(out, "{text}")?,
            None => writeln!(out, "{}", one["value"])?,
        },
        all => _ = write(&all.iter().copied().map(row).collect::<Vec<_>>(), out)?,
    }
    Ok(())
}

/// An API entry for `name`, if it is a field of the object in `entry`, such as a connector's URL.
fn field_of(entry: &Value, name: &str) -> Option<Value> {
    let path = name
        .strip_prefix(entry["key"].as_str()?)?
        .strip_prefix('.')?;
    let value = path.split('.').try_fold(&entry["value"], Value::get)?;
    Some(serde_json::json!({ "key": name, "value": value, "origin": entry["origin"] }))
}

/// The key, value and origin of an API entry.
fn row(value: &Value) -> [String; 3] {
    let text = match value["value"].as_str() {
        // The API returns HOCON that is not valid JSON, such as a list of versions, as a string.
        Some(text) if text.starts_with(['[', '{']) && json_of(text).is_ok() => text.to_owned(),
        Some(text) => literal(text),
        None => value["value"].to_string(),
    };
    let key = value["key"].as_str().unwrap_or_default();
    [key.to_owned(), text, origin(value)]
}

fn write(rows: &[[String; 3]], out: &mut dyn Write) -> io::Result<Outcome> {
    let width = rows.iter().map(|[key, text, _]| key.len() + text.len());
    let width = width.filter(|width| *width <= ALIGNED_BYTES_MAX);
    let width = width.max().unwrap_or(0);
    for [key, text, origin] in rows {
        let space = width.saturating_sub(key.len() + text.len());
        writeln!(out, "{key} = {text}{:space$}  # {origin}", "")?;
    }
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_and_file_values_print_identically() {
        let text = "node.name = \"a b\"\nlisteners.tcp.default.mqtt_versions = [3.1.1, 5.0]\nauthentication = [{file = users}]\n";
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("skein.conf");
        std::fs::write(&file, text).unwrap();
        let values = broker_config::load(Some(&file), []).unwrap().values;
        for value in &values {
            let printed = row(&json!(ConfigValue::from(value)));
            let Effective { path, text, origin } = value;
            assert_eq!(printed, [path.clone(), text.clone(), origin.to_string()]);
        }
        assert!(values.len() > 100);
    }
}
