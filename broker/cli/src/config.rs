//! `skein config`: what a configuration says, and changes of that of a running broker.

use std::io::{self, Write};

use serde_json::{Value, json};

use crate::broker::{Broker, Query, Undone, outcome, report};
use crate::config_diff::config_diff;
use crate::config_history::{history, rollback};
use crate::config_migrate::config_migrate;
use crate::config_reset::config_reset;
use crate::config_show::show;
use crate::{BrokerArguments, ConfigCommand, Outcome, StartCheck, config_check};

/// Does what was asked for and says what came of it to `out`, or why it can't be done to `errors`. `environment` is
/// that of the broker's configuration.
///
/// # Errors
///
/// Only if a stream fails.
pub fn config(
    command: &ConfigCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    start_check: StartCheck,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match command {
        ConfigCommand::Check { file } => return config_check(file, environment, start_check, out),
        ConfigCommand::Diff { broker } => match config_diff(broker, environment, out) {
            Ok(0) => Ok(()),
            Ok(_) => return Ok(Outcome::Refused),
            Err(undone) => Err(undone),
        },
        ConfigCommand::Example => {
            let written = out.write_all(broker_config::EXAMPLE.as_bytes());
            return written.map(|()| Outcome::Done);
        }
        ConfigCommand::History { broker } => {
            Broker::of(broker, environment).and_then(|asked| history(&asked, broker.json, out))
        }
        ConfigCommand::Migrate(arguments) => {
            return config_migrate(arguments, environment, start_check, out, errors);
        }
        ConfigCommand::Rollback {
            to,
            dry_run,
            broker,
        } => Broker::of(broker, environment)
            .and_then(|asked| rollback(&asked, (*to, *dry_run), broker.json, out)),
        ConfigCommand::Reset {
            name,
            dry_run,
            broker,
        } => config_reset(broker, name, *dry_run, environment, out),
        ConfigCommand::Set {
            name,
            value,
            dry_run,
            broker,
        } => written(value)
            .and_then(|value| change(broker, (name, &value), *dry_run, environment, out)),
        ConfigCommand::Show {
            config, key, json, ..
        } => {
            let place = (config.as_deref(), key.as_deref());
            return show(place, environment, *json, out, errors);
        }
    };
    outcome(done, errors)
}

/// A value as it stands in a configuration file. Text needs no quotes, whatever signs are in it.
fn written(text: &str) -> Result<Value, Undone> {
    if text.trim_start().starts_with(['[', '{', '"']) {
        let value = broker_config::json_of(text);
        return value
            .map_err(|error| Undone::Refused(format!("the value is not valid HOCON: {error}")));
    }
    Ok(serde_json::from_str(text).unwrap_or_else(|_| text.into()))
}

/// Has a running broker change a value, and says what it says.
pub(crate) fn change(
    broker: &BrokerArguments,
    (key, value): (&str, &Value),
    is_trial: bool,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), Undone> {
    let json = broker.json;
    let broker = Broker::of(broker, environment)?;
    let mut query = Query::default();
    query.add("dry_run", is_trial.then_some("true"));
    let path = query.behind("/api/v5/configs");
    let said = broker.ask("PUT", &path, &json!({ key: value }).to_string())?;
    Ok(report(&said, json, out)?)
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
            assert_eq!(written(text).ok(), Some(expected), "{text}");
        }
        assert!(matches!(written("[{ file = }"), Err(Undone::Refused(_))));
    }
}
