//! Hides and rejects the shared options that do not apply to a scenario.
//!
//! Timing options are always accepted, so that a series of runs can share them.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Command, Error};

/// Options that apply only to scenarios that publish.
const PUBLISHING: &[&str] = &[
    "size",
    "rate",
    "schedule",
    "burst",
    "window",
    "alias",
    "user_property",
    "retain",
    "message_expiry",
];

/// Inapplicable options by scenario.
const INAPPLICABLE: [(&str, &[&str]); 5] = [
    ("connect", &["qos", "topic"]),
    ("connect", PUBLISHING),
    ("idle", PUBLISHING),
    ("retained", &["topic", "alias", "retain"]),
    ("session", &["clean_start"]),
];

/// Hides inapplicable options from the help.
pub(super) fn hide(command: Command) -> Command {
    INAPPLICABLE
        .iter()
        .fold(command, |command, (scenario, options)| {
            command.mut_subcommand(scenario, |scenario| {
                let hide =
                    |scenario: Command, option| scenario.mut_arg(option, |arg| arg.hide(true));
                options.iter().fold(scenario, hide)
            })
        })
}

/// Rejects inapplicable options instead of silently ignoring them.
pub(super) fn refuse(command: &mut Command, matches: &ArgMatches) -> Result<(), Error> {
    let Some((chosen, given)) = matches.subcommand() else {
        return Ok(());
    };
    let inapplicable = INAPPLICABLE
        .iter()
        .filter(|(scenario, _)| *scenario == chosen);
    let mut inapplicable = inapplicable.flat_map(|(_, options)| *options);
    let typed = |option: &&&str| given.value_source(option) == Some(ValueSource::CommandLine);
    match inapplicable.find(typed) {
        None => Ok(()),
        Some(option) => {
            let option = option.replace('_', "-");
            let text = format!("--{option} does not apply to `{chosen}`");
            Err(command.error(ErrorKind::ArgumentConflict, text))
        }
    }
}
