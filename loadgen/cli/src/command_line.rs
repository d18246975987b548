//! Command-line definitions.

mod file_options;
mod inapplicable;
mod link_options;
mod run_options;
mod scenarios;
mod search_options;
mod transport_options;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{ArgAction, Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

pub(crate) use file_options::FileArguments;
pub(crate) use link_options::{LinkArguments, LinkOptions, RelayArguments};
pub(crate) use run_options::{
    Allowed, BrokerOptions, CheckOptions, GeneratorOptions, OutputOptions, RunOptions,
    ScheduleText, SharedOptions,
};
pub(crate) use scenarios::{Mode, Scenario};
pub(crate) use search_options::SearchArguments;
pub(crate) use transport_options::TransportOptions;

/// Generates load on MQTT brokers and measures the result.
///
/// Latency is measured from each message's intended send time, which avoids coordinated omission. Every message carries its publisher, a
/// sequence number and a checksum; loss, duplicates, reordering and corruption are counted, and cause exit code 2. The report says when the
/// generator itself distorted the results.
#[derive(Debug, Parser)]
#[command(
    name = "loadgen",
    version,
    disable_help_flag = true,
    disable_version_flag = true,
    disable_help_subcommand = true,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = EXAMPLES
)]
pub(crate) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Print help, and for a scenario all of its options
    #[arg(long, global = true, action = ArgAction::Help, help_heading = "Other")]
    help: Option<bool>,
    /// Print the version
    #[arg(long, action = ArgAction::Version)]
    version: Option<bool>,
}

impl Cli {
    /// Reads the command line `words`, the program's name first.
    pub(crate) fn read<W: Into<OsString> + Clone>(
        words: impl IntoIterator<Item = W>,
    ) -> Result<Self, clap::Error> {
        let mut command = inapplicable::hide(Self::command());
        let matches = command.try_get_matches_from_mut(words)?;
        inapplicable::refuse(&mut command, &matches)?;
        Self::from_arg_matches(&matches)
    }
}

const EXAMPLES: &str = "\
Examples:
  loadgen p2p -h broker.example --pairs 50 --rate 10000 --qos 1
  loadgen p2p --pairs 50 --window 100 --broker-pid $(pidof skein)
  loadgen connect --clients 10000 --connect-rate 2000 --hold 10s
  loadgen p2p -h mqtts://broker.example --cafile ca.pem
  loadgen idle -h quic://broker.example --cafile ca.pem --clients 100000
  loadgen fan-out --subscribers 500 --rate 50 --html fan-out.html
  loadgen run fan-out-5-to-1000 --scale 0.1 --json result.json
  loadgen search p2p -h mqtts://broker.example --credentials secrets.csv --html capacity.html
  loadgen report before.json after.json

Exit codes: 0 success, 1 could not run, 2 the broker violated a guarantee,
3 the generator was the bottleneck (only with --strict), 4 a threshold was missed.";

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Scenario(Box<Scenario>),
    /// Add the reports of a commit to a history, and write a page with charts and ratios by commit
    History(HistoryArguments),
    /// List the built-in scenario files
    List,
    /// Create a network device that emulates a lossy link back to this machine, for any transport; SIGUSR1 begins or ends an outage
    Link(LinkArguments),
    /// Relay datagrams to a broker, with packet loss, delay and reordering
    Relay(RelayArguments),
    /// Show the report of a run or a search, or compare several
    Report(ReportArguments),
    /// Find the highest rate at which a scenario meets a latency bound and loses nothing
    Search(Box<SearchArguments>),
    /// A worker process of a multi-process run, controlled by its parent.
    #[command(hide = true)]
    Worker,
}

/// Arguments of `history`.
#[derive(Debug, Args)]
pub(crate) struct HistoryArguments {
    /// Reports of runs and searches, whose --name is the broker; the first run's is compared with the others
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// The commit or version that was measured
    #[arg(long, value_name = "TEXT")]
    pub(crate) commit: String,
    /// A line for the top of the page, such as the version of a broker; repeatable
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Vec<String>,
    /// The history to extend or create
    #[arg(long, value_name = "FILE", default_value = "history.json")]
    pub(crate) json: PathBuf,
    /// The page to write
    #[arg(long, value_name = "FILE", default_value = "history.html")]
    pub(crate) html: PathBuf,
}

/// Arguments of `report`.
#[derive(Debug, Args)]
pub(crate) struct ReportArguments {
    /// Reports written by --json; the first is the baseline of a comparison
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Write a self-contained HTML report with charts
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clap_definition_is_valid() {
        inapplicable::hide(Cli::command()).debug_assert();
    }

    /// Clap renders `{n}` as a line break, which would garble `${n}`.
    #[test]
    fn no_help_breaks_in_the_middle_of_a_variable() {
        let mut command = inapplicable::hide(Cli::command());
        command.build();
        for scenario in command.get_subcommands_mut() {
            let help = scenario.render_long_help().to_string();
            assert!(!help.contains("$\n"), "{help}");
        }
    }

    /// Splits an example into arguments, ignoring shell comments and operators.
    fn words(line: &str) -> Option<Vec<String>> {
        let command = line.trim().trim_start_matches("$ ");
        let command = command.starts_with("loadgen ").then_some(command)?;
        let command = command.replace("$(pidof skein)", "1");
        let command = command.replace("$streams", "8");
        let own = command.split_whitespace();
        let own = own.take_while(|word| !["#", "&", "|"].contains(word));
        Some(own.map(str::to_owned).collect())
    }

    #[test]
    fn every_example_is_understood() {
        let readme = include_str!("../../README.md").replace("\\\n", " ");
        // Every other piece is code.
        let code = readme.split("```").skip(1).step_by(2);
        let lines = code.chain([EXAMPLES]).flat_map(str::lines);
        let examples = lines.filter_map(words).collect::<Vec<_>>();
        assert!(examples.len() > 30, "{}", examples.len());
        for example in examples {
            let read = Cli::read(&example);
            assert!(read.is_ok(), "{}: {:?}", example.join(" "), read.err());
        }
    }

    #[test]
    fn scenarios_refuse_inapplicable_options() {
        let read = |words: &str| {
            let words = format!("loadgen {words}");
            Cli::read(words.split(' ')).map(|_| ())
        };
        for fine in [
            "connect --mode cycle -d 5s --warm-up 1s",
            "idle --subscribe -q 1 -t a/${i}",
            "session -w 5 -q 2",
            "search --max-rate 9 p2p -h a --min-capacity 5",
        ] {
            read(fine).expect(fine);
        }
        for (refused, option) in [
            ("connect -q 1", "--qos"),
            ("connect --burst 2", "--burst"),
            ("search connect --payload {}", "--payload"),
            ("search p2p --hdr a", "--hdr"),
            ("idle --message-expiry 2", "--message-expiry"),
            ("idle --user-property a=b", "--user-property"),
            ("retained --warm-up 1 --retain", "--retain"),
            ("session --clean-start true", "--clean-start"),
        ] {
            let error = read(refused).expect_err(refused).to_string();
            assert!(
                error.contains(&format!("{option} does not apply")),
                "{error}"
            );
        }
    }

    #[test]
    fn a_rate_and_a_window_exclude_each_other() {
        let parse = |arguments: &[&str]| {
            let words = ["loadgen", "p2p"].iter().chain(arguments);
            Cli::read(words).map(|_| ())
        };
        parse(&["-r", "5"]).unwrap();
        parse(&["--burst", "5", "-w", "5"]).unwrap_err();
        parse(&["-w", "5", "-h", "a,b", "-p", "1884"]).unwrap();
        let error = parse(&["-r", "5", "-w", "5"]).unwrap_err();
        assert_eq!(error.kind(), clap::error::ErrorKind::ArgumentConflict);
    }

    #[test]
    fn files_refuse_inapplicable_options() {
        let parse = |arguments: &[&str]| {
            let words = ["loadgen", "run", "idle-1m"].iter().chain(arguments);
            Cli::read(words).map(|_| ())
        };
        parse(&[
            "-V", "4", "-u", "a", "-P", "b", "-k", "0", "-q", "2", "-s", "64",
        ])
        .unwrap();
        parse(&[
            "-R",
            "5",
            "-d",
            "1s",
            "--warm-up",
            "0",
            "--drain",
            "1s",
            "--seed",
            "3",
        ])
        .unwrap();
        for refused in [
            "--topic",
            "--rate",
            "--window",
            "--schedule",
            "--alias",
            "--retain",
        ] {
            let error = parse(&[refused, "5"]).unwrap_err();
            assert_eq!(error.kind(), clap::error::ErrorKind::UnknownArgument);
            assert!(error.to_string().contains(refused), "{error}");
        }
    }
}
