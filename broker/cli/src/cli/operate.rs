//! The grammar of the monitoring and diagnostic commands.

use core::net::IpAddr;

use broker_config::value::Interval;
use clap::{Args, Subcommand, ValueEnum};

use crate::{AlarmsCommand, BrokerArguments, DashboardCommand};

/// Monitoring and diagnostic commands.
#[derive(Debug, Subcommand)]
pub enum OperateCommand {
    /// List active alarms; exit code 1 if there are any
    #[command(args_conflicts_with_subcommands = true)]
    Alarms {
        /// The subcommand; without one, the alarms are listed.
        #[command(subcommand)]
        command: Option<AlarmsCommand>,
        /// List cleared alarms instead, the newest first
        #[arg(long)]
        past: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the audit log of all nodes, the newest first
    Audit(AuditArguments),
    /// Show the authenticator chain and the ACL sources, with their health and counts
    Authenticators {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Get access to the web dashboard of a running broker
    #[command(subcommand)]
    Dashboard(DashboardCommand),
    /// Show the metric history of a running broker, for up to seven days
    History {
        /// Time range, such as 30m, 12h or 7d
        #[arg(long, value_name = "TIME", default_value = "1h")]
        last: Interval,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the log level of a running broker, or change it until the next restart
    Log {
        /// New level: off, error, warning, info, debug or trace, optionally followed by levels per module, such as
        /// `info,shard_runtime=debug`
        level: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the counters and gauges of a running broker
    Metrics {
        /// Only metrics whose name contains this text
        part: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the slowest subscribers of a running broker
    Slow {
        /// Minimum latency; default: `slow_subs.threshold`, usually 500ms
        #[arg(long, value_name = "TIME")]
        longer_than: Option<Interval>,
        /// Maximum number of rows
        #[arg(long, default_value_t = 10)]
        limit: usize,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the status of a running broker; exit code 1 if it is not ready
    Status {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show live statistics, refreshed every second; press q to quit
    Top(TopArguments),
    /// List subscribed topic filters, or manage topic metrics
    Topics(TopicsArguments),
    /// Record packet traces on a running broker
    #[command(subcommand)]
    Trace(TraceCommand),
    /// Diagnose a client: show its state and its recent drops, denials, disconnects and rule errors
    Why {
        /// Client ID; a user name or an IP address finds refused connections too
        client: String,
        /// Only what concerns this topic, without the listener's mount point
        topic: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Arguments of `skein top`.
#[derive(Args, Clone, Debug)]
pub struct TopArguments {
    /// Print one snapshot after two seconds, and exit
    #[arg(long)]
    pub once: bool,
    /// Disable packet inspection, which saves CPU time but hides the busiest clients and topics
    #[arg(long)]
    pub no_packets: bool,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Arguments of `skein topics`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct TopicsArguments {
    /// The subcommand; without one, the topic filters are listed.
    #[command(subcommand)]
    pub count: Option<TopicsCommand>,
    /// Only this exact topic filter
    #[arg(long)]
    pub topic: Option<String>,
    /// Maximum number of rows
    #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
    pub limit: usize,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Manages topic metrics.
#[derive(Clone, Debug, Subcommand)]
pub enum TopicsCommand {
    /// Count messages that match a topic filter
    Count {
        /// Topic filter
        filter: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Stop counting messages for a topic filter
    Forget {
        /// Topic filter
        filter: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the counted topic filters with their message counts
    List {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Subcommands of `skein trace`.
#[derive(Debug, Subcommand)]
pub enum TraceCommand {
    /// Stop a trace and delete its log
    Delete {
        /// Name of the trace
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List traces
    List {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Print a trace's log, the oldest packet first
    Show {
        /// Name of the trace
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Start a trace
    Start(TraceArguments),
    /// Stop a trace and keep its log
    Stop {
        /// Name of the trace
        name: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Arguments of `skein trace start`.
#[derive(Args, Clone, Debug)]
#[group(id = "whose", required = true, multiple = false, args = ["client", "address", "rule", "topic"])]
pub struct TraceArguments {
    /// Name of the trace
    pub name: String,
    /// Trace the client with this ID
    #[arg(long)]
    pub client: Option<String>,
    /// Trace all clients at this IP address
    #[arg(long)]
    pub address: Option<IpAddr>,
    /// Trace the decisions of this ACL rule: its text, its file and line such as `acl:3`, or `no_match`
    #[arg(long)]
    pub rule: Option<String>,
    /// Trace PUBLISH packets that match this topic filter, in both directions
    #[arg(long)]
    pub topic: Option<String>,
    /// End time, such as 2027-01-31T12:00:00Z, or a duration from now, such as 2h; default: after one day
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Payload encoding
    #[arg(long, value_enum, default_value = "hidden")]
    pub payload: TracePayload,
    /// Write each packet as a JSON object
    #[arg(long)]
    pub json_lines: bool,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// How payloads are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TracePayload {
    /// Hexadecimal
    Hex,
    /// Omit payloads
    Hidden,
    /// UTF-8 text
    Text,
}

impl TracePayload {
    /// The name used by the API.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Hex => "hex",
            Self::Hidden => "hidden",
            Self::Text => "text",
        }
    }
}

/// Arguments of `skein audit`.
#[derive(Args, Debug)]
pub struct AuditArguments {
    /// Only entries of this kind
    #[arg(long, value_parser = ["change", "login", "command", "publish", "export", "denial"])]
    pub kind: Option<String>,
    /// Only the requests of the API key or user with this name
    #[arg(long, value_name = "NAME")]
    pub source: Option<String>,
    /// Maximum number of rows
    #[arg(long, default_value_t = 100)]
    pub limit: usize,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
