//! `skein rule-engine`: the SQL rules of a running broker.

use std::io::{self, Write};

use serde_json::{Map, Value, json};

use crate::broker::{Broker, CliError, Query, encoded, outcome};
use crate::{NewRule, Outcome, RuleEngineCommand, RuleSample, dead_letters};

const RULES: &str = "/api/v5/rules";

/// Runs the command.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn rule_engine(
    command: &RuleEngineCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    use RuleEngineCommand as C;
    let environment: Vec<_> = environment.into_iter().collect();
    let connect = |arguments| Broker::of(arguments, environment.clone());
    let path = |id: &str| format!("{RULES}/{}", encoded(id));
    let done = match command {
        C::Add(rule) => connect(&rule.broker).and_then(|it| add(&it, rule, out)),
        C::DeadLetters(command) => dead_letters::run("rules", command, environment.clone(), out),
        C::Delete { id, yes, broker } => connect(broker).and_then(|it| {
            it.confirmed(*yes)
                .request("DELETE", &path(id), "")
                .map(drop)
        }),
        C::List(broker) => connect(broker).and_then(|it| list(&it, broker.json, out)),
        C::Show { id, broker } => {
            connect(broker).and_then(|it| show(&it, &path(id), broker.json, out))
        }
        C::Test(sample) => connect(&sample.broker).and_then(|it| test(&it, sample, out)),
    };
    outcome(done, errors)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("-")
}

/// The items of `from` or of `actions` by name.
fn names(list: &Value) -> String {
    let names = items(list).map(|item| item.as_str().unwrap_or_else(|| text(&item["function"])));
    names.collect::<Vec<_>>().join(", ")
}

fn add(broker: &Broker, rule: &NewRule, out: &mut dyn Write) -> Result<(), CliError> {
    let republish = rule.republish.as_ref().map(|topic| {
        let payload = rule.payload.as_deref().unwrap_or_default();
        let qos = rule.qos.map_or_else(|| json!("${qos}"), Value::from);
        json!({"function": "republish", "args": {"topic": topic, "payload": payload, "qos": qos, "retain": rule.retain}})
    });
    let console = rule.console.then(|| json!({"function": "console"}));
    let actions: Vec<_> = republish
        .into_iter()
        .chain(console)
        .chain(rule.action.iter().map(|name| json!(name)))
        .collect();
    let body = json!({"id": rule.id, "sql": rule.sql, "actions": actions, "description": rule.description});
    let response = broker.request("POST", RULES, &body.to_string())?;
    if rule.broker.json {
        return Ok(writeln!(out, "{response}")?);
    }
    writeln!(out, "rule {} is in force", rule.id)?;
    let created: Value = serde_json::from_str(&response).unwrap_or_default();
    for warning in items(&created["warnings"]) {
        writeln!(out, "warning: {}", text(warning))?;
    }
    Ok(())
}

fn list(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    if !json {
        writeln!(
            out,
            "{:<24} {:<8} {:<32} ACTIONS",
            "RULE", "ENABLED", "FROM"
        )?;
    }
    let mut query = Query::default();
    // More than a configuration can hold.
    query.add("limit", Some("10000"));
    for rule in items(&broker.read(&query.append_to(RULES))?["data"]) {
        if json {
            writeln!(out, "{rule}")?;
        } else {
            let enabled = if rule["enable"] == true { "yes" } else { "no" };
            let (id, from, actions) = (
                text(&rule["id"]),
                names(&rule["from"]),
                names(&rule["actions"]),
            );
            writeln!(out, "{id:<24} {enabled:<8} {from:<32} {actions}")?;
        }
    }
    Ok(())
}

fn show(broker: &Broker, path: &str, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let mut rule = broker.read(path)?;
    rule["metrics"] = broker.read(&format!("{path}/metrics"))?["metrics"].take();
    rule["errors"] = broker.read(&format!("{path}/errors"))?;
    if json {
        return Ok(writeln!(out, "{rule}")?);
    }
    writeln!(out, "{:<20} {}", "id", text(&rule["id"]))?;
    writeln!(out, "{:<20} {}", "enable", rule["enable"])?;
    writeln!(out, "{:<20} {}", "sql", text(&rule["sql"]))?;
    writeln!(out, "{:<20} {}", "actions", names(&rule["actions"]))?;
    for name in [
        "matched",
        "passed",
        "failed.no_result",
        "failed.exception",
        "actions.success",
        "actions.failed",
        "actions.discarded",
    ] {
        writeln!(out, "{name:<20} {}", rule["metrics"][name])?;
    }
    for warning in items(&rule["warnings"]) {
        writeln!(out, "{:<20} {}", "warning", text(warning))?;
    }
    for error in items(&rule["errors"]) {
        writeln!(out, "{:<20} {}", "error", text(&error["error"]))?;
        writeln!(out, "{:<20} {}", "  input", text(&error["input"]))?;
    }
    Ok(())
}

fn test(broker: &Broker, sample: &RuleSample, out: &mut dyn Write) -> Result<(), CliError> {
    let context = serde_json::from_str::<Map<_, _>>(&sample.columns);
    let mut context = context
        .map_err(|error| CliError::Refused(format!("--columns is not a JSON object: {error}")))?;
    for (name, value) in [
        ("event_type", Some(&sample.event)),
        ("topic", sample.topic.as_ref()),
        ("payload", sample.payload.as_ref()),
    ] {
        context.extend(value.map(|value| (name.to_owned(), json!(value))));
    }
    let mut body = json!({"sql": sample.sql, "context": context});
    let output = broker.request("POST", "/api/v5/rule_test", &body.to_string())?;
    writeln!(out, "{output}")?;
    if sample.action.is_empty() {
        return Ok(());
    }
    body["actions"] = json!(sample.action);
    let previews = broker.request("POST", "/api/v5/rule_test/actions", &body.to_string())?;
    for preview in items(&serde_json::from_str(&previews).unwrap_or_default()) {
        if sample.broker.json {
            writeln!(out, "{preview}")?;
            continue;
        }
        writeln!(out, "{}", text(&preview["action"]))?;
        for each in items(&preview["values"]) {
            let value = each["value"].as_str().unwrap_or("(missing)");
            writeln!(out, "  {:<24} {value}", text(&each["placeholder"]))?;
        }
        if let Some(row) = preview["row"].as_str() {
            writeln!(out, "  {row}")?;
        }
        if let Some(warning) = preview["warning"].as_str() {
            writeln!(out, "warning: {warning}")?;
        }
    }
    Ok(())
}
