//! The top-level help, which lists the commands in groups.

use core::fmt::Write as _;

use clap::error::{ContextKind, Error, ErrorKind};
use clap::{Command, CommandFactory as _, FromArgMatches as _};

use super::Cli;

/// Each heading with its commands.
const GROUPS: [(&str, &str); 7] = [
    ("Get started", "run demo dashboard status"),
    (
        "Clients and messages",
        "clients subscriptions topics publish subscribe request retained delayed streams queues",
    ),
    (
        "Access control",
        "devices users acl bans authenticators keys tenants",
    ),
    (
        "Data integration",
        "rule-engine connectors actions sources schemas plugins",
    ),
    (
        "Monitor and diagnose",
        "top alarms why watch trace slow metrics history audit log",
    ),
    (
        "Administer",
        "config listeners gateways cluster data cutover",
    ),
    ("Shell", "completions manual"),
];

impl Cli {
    /// Parses the arguments of the process. Exits after an error, or after printing the help.
    #[must_use]
    pub fn from_arguments() -> Self {
        let matches = grouped(Self::command()).try_get_matches();
        let matches = matches.unwrap_or_else(|error| explain_url(error).exit());
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }
}

/// Says why a command does not know `--url`.
fn explain_url(error: Error) -> Error {
    let argument = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let is_url = matches!(argument.as_deref(), Some("--url" | "--api-url"));
    if error.kind() != ErrorKind::UnknownArgument || !is_url {
        return error;
    }
    let message = "--url is not for commands that work on local files: run those on the broker's machine.\n\
        Other commands take it after their full name, as in `skein clients list --url URL --key FILE`.\n";
    Error::raw(ErrorKind::UnknownArgument, message)
}

/// Replaces the list of commands, because clap has headings only for options.
fn grouped(cli: Command) -> Command {
    let style = *cli.get_styles().get_header();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        _ = writeln!(template, "\n{style}{heading}:{style:#}");
        for name in names.split(' ') {
            let about = cli.find_subcommand(name).and_then(Command::get_about);
            let about = about.map_or_default(ToString::to_string);
            let summary = about.split(". ").next().unwrap_or_default();
            _ = writeln!(template, "  {name:16}{summary}");
        }
    }
    _ = writeln!(template, "\n{style}Options:{style:#}\n{{options}}");
    cli.help_template(template + "\n`skein help COMMAND` describes a command.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let cli = Cli::command();
        let names = GROUPS.iter().flat_map(|(_, names)| names.split(' '));
        let mut listed: Vec<_> = names
            .map(|name| cli.find_subcommand(name).expect(name).get_name())
            .collect();
        let mut all: Vec<_> = cli.get_subcommands().map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }
}
