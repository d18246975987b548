//! `skein config`: checks, shows and changes the configuration.

use std::io::{self, Write};
use std::path::Path;

use serde_json::{Value, json};

use crate::broker::{Broker, CliError, Query, outcome, report};
use crate::config_apply::config_apply;
use crate::config_diff::config_diff;
use crate::config_export::export;
use crate::config_history::{history, rollback};
use crate::config_migrate::config_migrate;
use crate::config_reset::config_reset;
use crate::config_show::{get, show};
use crate::{BrokerArguments, ConfigCommand, Outcome, StartCheck, config_check};

/// Runs `skein config`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn config(
    command: &ConfigCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    start_check: StartCheck,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match command {
        ConfigCommand::Apply {
            file,
            prune,
            dry_run,
            yes,
            broker,
        } => config_apply(broker, file, (*prune, *dry_run, *yes), environment, out).map(drop),
        ConfigCommand::Check { file } => return config_check(file, environment, start_check, out),
        ConfigCommand::Diff {
            file,
            prune,
            broker,
        } => {
            return diff(broker, file.as_deref(), *prune, environment, out, errors);
        }
        ConfigCommand::Example => {
            let written = out.write_all(broker_config::EXAMPLE.as_bytes());
            return written.map(|()| Outcome::Done);
        }
        ConfigCommand::Export(arguments) => Broker::of(&arguments.broker, environment)
            .and_then(|api| export(&api, arguments, out, errors)),
        ConfigCommand::Get { name, broker } => {
            Broker::of(broker, environment).and_then(|api| get(&api, name, broker.json, out))
        }
        ConfigCommand::History { broker } => {
            Broker::of(broker, environment).and_then(|api| history(&api, broker.json, out))
        }
        ConfigCommand::Migrate(arguments) => {
            return config_migrate(arguments, environment, start_check, out, errors);
        }
        ConfigCommand::Reload { broker } => Broker::of(broker, environment).and_then(|api| {
            let response = api.request("PUT", "/api/v5/config/reload", "")?;
            Ok(report(&response, broker.json, out)?)
        }),
        ConfigCommand::Rollback {
            to,
            include_accounts,
            dry_run,
            yes,
            broker,
        } => Broker::of(broker, environment)
            .map(|api| api.confirmed(*yes))
            .and_then(|api| rollback(&api, (*to, *include_accounts, *dry_run), broker.json, out)),
        ConfigCommand::Reset {
            name,
            dry_run,
            yes,
            broker,
        } => config_reset(broker, name, (*dry_run, *yes), environment, out),
        ConfigCommand::Set {
            name,
            value,
            dry_run,
            yes,
            broker,
        } => parse_value(value)
            .and_then(|value| change(broker, (name, &value), (*dry_run, *yes), environment, out)),
        ConfigCommand::Show { api, json, .. } => return show(api, environment, *json, out, errors),
    };
    outcome(done, errors)
}

/// Compares a running broker with `file`, or with its own.
fn diff(
    broker: &BrokerArguments,
    file: Option<&Path>,
    prunes: bool,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let count = match file {
        Some(file) => config_apply(broker, file, (prunes, true, false), environment, out),
        None => config_diff(broker, environment, out, errors),
    };
    match count {
        Ok(1..) => outcome(Ok(()), errors).map(|_| Outcome::Refused),
        done => outcome(done.map(drop), errors),
    }
}

/// Parses a value in configuration syntax. A string needs no quotes, even with special characters.
fn parse_value(text: &str) -> Result<Value, CliError> {
    if text.trim_start().starts_with(['[', '{', '"']) {
        let value = broker_config::json_of(text);
        return value
            .map_err(|error| CliError::Refused(format!("the value is not valid HOCON: {error}")));
    }
    Ok(serde_json::from_str(text).unwrap_or_else(|_| text.into()))
}

/// Changes a setting of a running broker and prints the result.
pub(crate) fn change(
    broker: &BrokerArguments,
    (key, value): (&str, &Value),
    (is_dry_run, is_confirmed): (bool, bool),
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let json = broker.json;
    let broker = Broker::of(broker, environment)?.confirmed(is_confirmed);
    let mut query = Query::default();
    query.add("dry_run", is_dry_run.then_some("true"));
    let path = query.append_to("/api/v5/configs");
    let response = broker.request("PUT", &path, &json!({ key: value }).to_string())?;
    Ok(report(&response, json, out)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_given_as_in_a_file() {
        for (text, expected) in [
            ("[{ file = users }]", json!([{"file": "users"}])),
            (r#"[{"file": "users"}]"#, json!([{"file": "users"}])),
            ("7", json!(7)),
            ("10MB", json!("10MB")),
            ("a#b // c", json!("a#b // c")),
        ] {
            assert_eq!(parse_value(text).ok(), Some(expected), "{text}");
        }
        assert!(matches!(
            parse_value("[{ file = }"),
            Err(CliError::Refused(_))
        ));
    }
}
