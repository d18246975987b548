//! `skein config diff`: compares a running broker's settings with its configuration file.

use std::collections::BTreeMap;
use std::io::Write;

use broker_api::ConfigValue;
use serde_json::{Value, json};

use crate::BrokerArguments;
use crate::broker::{Broker, CliError, default_config, require_local};

/// Prints the values that differ, and a warning for each that is overridden. Returns how many are not in force.
pub(crate) fn config_diff(
    arguments: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<usize, CliError> {
    require_local(
        &arguments.api,
        "without a FILE, `config diff` reads the broker's configuration file",
    )?;
    let environment: Vec<_> = environment.into_iter().collect();
    let broker = Broker::of(arguments, environment.iter().cloned())?;
    let running = broker.read("/api/v5/configs")?;
    let file = arguments.api.config.as_deref().or_else(default_config);
    let loaded = broker_config::load_partial(file, environment);
    let (mut loaded, unset) = loaded
        .map_err(|error| CliError::Refused(format!("the configuration is invalid\n{error}")))?;
    let on_disk = loaded
        .values
        .iter()
        .map(|it| ConfigValue::from(&it.masked()));
    let on_disk: Vec<_> = on_disk.map(|value| json!(value)).collect();
    let mut differences = differences(running.as_array().map_or(&[], Vec::as_slice), &on_disk);
    let is_known = |key: &str| {
        !unset
            .iter()
            .any(|it| contains(key, it) || contains(it, key))
    };
    differences.retain(|key, _| is_known(key));
    loaded.overrides.retain(|it| is_known(&it.key));
    if !unset.is_empty() {
        let keys = unset.join(", ");
        writeln!(
            errors,
            "skein: warning: variables are not set in this shell, so the settings with these keys are not compared: {keys}"
        )?;
    }
    for (key, (effective, configured)) in &differences {
        if arguments.json {
            let row = json!({"key": key, "holds": effective, "configured": configured});
            writeln!(out, "{row}")?;
            continue;
        }
        for (sign, value) in [("-", effective), ("+", configured)] {
            if let Some(value) = value {
                writeln!(
                    out,
                    "{sign} {key} = {}  # {}",
                    value["value"],
                    origin(value)
                )?;
            }
        }
    }
    for overridden in &loaded.overrides {
        if arguments.json {
            writeln!(errors, "skein: warning: {overridden}")?;
        } else {
            writeln!(out, "warning: {overridden}")?;
        }
    }
    let overridden = loaded.overrides.iter().filter(|it| !it.is_addition);
    Ok(differences.len() + overridden.count())
}

/// Whether `key` is `section`, or a part of it.
fn contains(section: &str, key: &str) -> bool {
    let rest = key.strip_prefix(section);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// The effective and the configured value of a key.
type Difference<'a> = (Option<&'a Value>, Option<&'a Value>);

fn differences<'a>(
    running: &'a [Value],
    on_disk: &'a [Value],
) -> BTreeMap<&'a str, Difference<'a>> {
    let key = |value: &'a Value| value["key"].as_str().unwrap_or_default();
    let mut all = BTreeMap::<_, Difference<'a>>::new();
    for value in running {
        all.entry(key(value)).or_default().0 = Some(value);
    }
    for value in on_disk {
        all.entry(key(value)).or_default().1 = Some(value);
    }
    all.retain(|_, (effective, configured)| {
        let text = |value: Option<&Value>| value.map(|value| value["value"].clone());
        // Redacted values cannot be compared.
        let is_hidden = text(*effective).is_some_and(|value| value.to_string().contains("***"));
        !is_hidden && text(*effective) != text(*configured)
    });
    all
}

/// Describes where a value was set.
pub(crate) fn origin(value: &Value) -> String {
    let origin = &value["origin"];
    let text = |name: &str| origin[name].as_str().unwrap_or_default();
    match text("kind") {
        "change" => format!("changed by {} at {}", text("by"), text("at")),
        "environment" => format!("environment variable {}", text("variable")),
        "file" => match origin["line"].as_u64() {
            Some(line) => format!("{}:{line}", text("path")),
            None => text("path").to_owned(),
        },
        kind => kind.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_differences_are_reported() {
        let value = |key: &str, value: u64, kind: &str| json!({"key": key, "value": value, "origin": {"kind": kind}});
        let running = [
            value("a", 1, "default"),
            value("b", 2, "default"),
            value("c", 3, "file"),
        ];
        let on_disk = [
            value("a", 1, "file"),
            value("b", 3, "file"),
            value("d", 4, "default"),
        ];
        let found = differences(&running, &on_disk);
        assert_eq!(found.keys().copied().collect::<Vec<_>>(), ["b", "c", "d"]);
        assert_eq!(found["b"], (Some(&running[1]), Some(&on_disk[1])));
        assert_eq!((found["c"].1, found["d"].0), (None, None));
        let origin = |origin: Value| super::origin(&json!({ "origin": origin }));
        assert_eq!(
            origin(json!({"kind": "file", "path": "a.conf", "line": 3})),
            "a.conf:3"
        );
        assert_eq!(origin(json!({"kind": "default"})), "default");
    }
}
