//! `skein config diff`: what a running broker does not yet do as its configuration says.

use std::collections::BTreeMap;
use std::io::Write;

use broker_api::ConfigValue;
use serde_json::{Value, json};

use crate::BrokerArguments;
use crate::broker::{Broker, Undone, installed};

/// Writes values that differ, and gives how many there are.
pub(crate) fn config_diff(
    arguments: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<usize, Undone> {
    let environment: Vec<_> = environment.into_iter().collect();
    let broker = Broker::of(arguments, environment.iter().cloned())?;
    let held = broker.read("/api/v5/configs")?;
    let file = arguments.config.as_deref().or_else(installed);
    let loaded = broker_config::load_in_force(file, environment);
    let loaded = loaded
        .map_err(|error| Undone::Refused(format!("the configuration is invalid\n{error}")))?;
    let written = loaded.values.iter().map(ConfigValue::from);
    let written: Vec<_> = written.map(|value| json!(value)).collect();
    let differences = differences(held.as_array().map_or(&[], Vec::as_slice), &written);
    for (key, (holds, configured)) in &differences {
        if arguments.json {
            let row = json!({"key": key, "holds": holds, "configured": configured});
            writeln!(out, "{row}")?;
            continue;
        }
        for (sign, value) in [("-", holds), ("+", configured)] {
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
    Ok(differences.len())
}

/// What holds for a key, and what is written.
type Difference<'a> = (Option<&'a Value>, Option<&'a Value>);

fn differences<'a>(held: &'a [Value], written: &'a [Value]) -> BTreeMap<&'a str, Difference<'a>> {
    let key = |value: &'a Value| value["key"].as_str().unwrap_or_default();
    let mut all = BTreeMap::<_, Difference<'a>>::new();
    for value in held {
        all.entry(key(value)).or_default().0 = Some(value);
    }
    for value in written {
        all.entry(key(value)).or_default().1 = Some(value);
    }
    all.retain(|_, (holds, configured)| {
        let text = |value: Option<&Value>| value.map(|value| value["value"].clone());
        // What is hidden from this key can't be compared.
        let is_hidden = text(*holds).is_some_and(|value| value.to_string().contains("***"));
        !is_hidden && text(*holds) != text(*configured)
    });
    all
}

/// Who said so, in words.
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
    fn only_what_differs_is_told() {
        let value = |key: &str, value: u64, kind: &str| json!({"key": key, "value": value, "origin": {"kind": kind}});
        let held = [
            value("a", 1, "default"),
            value("b", 2, "default"),
            value("c", 3, "file"),
        ];
        let written = [
            value("a", 1, "file"),
            value("b", 3, "file"),
            value("d", 4, "default"),
        ];
        let found = differences(&held, &written);
        assert_eq!(found.keys().copied().collect::<Vec<_>>(), ["b", "c", "d"]);
        assert_eq!(found["b"], (Some(&held[1]), Some(&written[1])));
        assert_eq!((found["c"].1, found["d"].0), (None, None));
        let origin = |origin: Value| super::origin(&json!({ "origin": origin }));
        assert_eq!(
            origin(json!({"kind": "file", "path": "a.conf", "line": 3})),
            "a.conf:3"
        );
        assert_eq!(origin(json!({"kind": "default"})), "default");
    }
}
