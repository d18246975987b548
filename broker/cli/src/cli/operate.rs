//! How a running broker is and was.

use core::net::IpAddr;

use broker_config::value::Interval;
use clap::{Args, Subcommand, ValueEnum};

use crate::{BrokerArguments, DashboardCommand};

/// Asks how a running broker is and was.
#[derive(Debug, Subcommand)]
pub enum OperateCommand {
    /// Show what is the matter with a running broker; exit code 1 if anything is
    Alarms {
        /// What was the matter and is over, the newest first
        #[arg(long)]
        past: bool,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show who wanted which change of a running broker, the newest first
    Audit {
        /// Show so many at the most
        #[arg(long, default_value_t = 100)]
        limit: usize,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show who is asked about clients of a running broker, in this order, and what they have said
    Authenticators {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Get access to the web dashboard of a running broker
    #[command(subcommand)]
    Dashboard(DashboardCommand),
    /// Show what a running broker did lately, at the most in the last seven days
    History {
        /// How far back, such as 30m, 12h or 7d
        #[arg(long, value_name = "TIME", default_value = "1h")]
        last: Interval,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show how much a running broker writes to its log, or have it write more or less until its next start
    Log {
        /// The level from now on: off, error, warning, info, debug or trace; with others for parts of the broker behind it, such
        /// as `info,shard_engine::connect=debug`
        level: Option<String>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show all counters of a running broker, and how much there is of what
    Metrics {
        /// Only those with this in their name
        part: Option<String>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the slowest subscribers of a running broker
    Slow {
        /// Only those that took so long for a message; usually 500ms, or what `slow_subs.threshold` says
        #[arg(long, value_name = "TIME")]
        longer_than: Option<Interval>,
        /// Show so many at the most
        #[arg(long, default_value_t = 10)]
        limit: usize,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the state of a running broker; exit code 1 if it takes no clients
    Status {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show what a running broker does, anew each second, until q is pressed
    Top(TopArguments),
    /// List topic filters that somebody wants, or have a running broker count messages by topic
    Topics(TopicsArguments),
    /// Have a running broker write packets down, to be read later
    #[command(subcommand)]
    Trace(TraceCommand),
    /// Find out why a client did not get or send something, or is not there
    Why {
        /// Its client id
        client: String,
        /// Only what concerns this topic, as the client names it
        topic: Option<String>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// What is shown of a running broker.
#[derive(Args, Clone, Debug)]
pub struct TopArguments {
    /// Write what there is after two seconds as text, and end
    #[arg(long)]
    pub once: bool,
    /// Don't look at packets: the busiest clients and topics are not shown, and messages cost no more than otherwise
    #[arg(long)]
    pub no_packets: bool,
    /// Which broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Lists topic filters, or has messages counted.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct TopicsArguments {
    /// What to count; nothing means to list topic filters.
    #[command(subcommand)]
    pub count: Option<TopicsCommand>,
    /// Only this filter, as it is listed
    #[arg(long)]
    pub topic: Option<String>,
    /// Show so many at the most
    #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
    pub limit: usize,
    /// Which broker is to list them.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Has messages counted.
#[derive(Clone, Debug, Subcommand)]
pub enum TopicsCommand {
    /// Count messages that match a topic filter
    Count {
        /// The filter
        filter: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Stop counting them
    Forget {
        /// The filter
        filter: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List how many messages there were
    List {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Has packets written down.
#[derive(Debug, Subcommand)]
pub enum TraceCommand {
    /// End a trace and remove what it has
    Delete {
        /// Its name
        name: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List traces
    List {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Write what a trace has, the oldest packet first
    Show {
        /// Its name
        name: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Begin a trace
    Start(TraceArguments),
    /// End a trace; what it has stays
    Stop {
        /// Its name
        name: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// A trace.
#[derive(Args, Clone, Debug)]
#[group(id = "whose", required = true, multiple = false, args = ["client", "address", "rule", "topic"])]
pub struct TraceArguments {
    /// Its name
    pub name: String,
    /// The packets of the client with this id
    #[arg(long)]
    pub client: Option<String>,
    /// Those of everybody at this address
    #[arg(long)]
    pub address: Option<IpAddr>,
    /// What this rule allows or denies: its text, its file and line such as `acl:3`, or `no_match`
    #[arg(long)]
    pub rule: Option<String>,
    /// Publishes that match this filter, whoever sends or gets them
    #[arg(long)]
    pub topic: Option<String>,
    /// When it ends, such as 2027-01-31T12:00:00Z; without this after a day
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// How payloads are written
    #[arg(long, value_enum, default_value = "hidden")]
    pub payload: TracePayload,
    /// Write each packet as a JSON object
    #[arg(long)]
    pub json_lines: bool,
    /// Which broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// How payloads are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TracePayload {
    /// As hexadecimal digits
    Hex,
    /// Not at all
    Hidden,
    /// As text
    Text,
}

impl TracePayload {
    /// The word that the API has for it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Hex => "hex",
            Self::Hidden => "hidden",
            Self::Text => "text",
        }
    }
}
