//! The options of each scenario.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use loadgen_plan::parse_duration;

use super::{FileArguments, RunOptions, SharedOptions};

/// The scenario subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Scenario {
    /// Connect clients: at a rate, all at once, in a reconnect storm, or in cycles
    Connect(ConnectArguments),
    /// Many publishers and a few wildcard subscribers that each get every message
    FanIn(FanInArguments),
    /// A few publishers and many subscribers that each get every message
    FanOut(FanOutArguments),
    /// Head-of-line blocking: several topics to one subscriber over a lossy link
    HeadOfLine(HeadOfLineArguments),
    /// Hold idle connections, for example during another run
    Idle(IdleArguments),
    /// Client groups from a scenario file; the same as `run`
    Mixed(FileArguments),
    /// Publishers with one subscriber each
    P2p(P2pArguments),
    /// QUIC connection migration: clients change their address while messages flow
    QuicRebind(QuicRebindArguments),
    /// Request and response, measured as round-trip time (MQTT 5.0)
    RequestResponse(RequestArguments),
    /// Publish retained messages, then fetch them by subscribing
    Retained(RetainedArguments),
    /// Run a scenario file, or one of those that `list` names
    Run(FileArguments),
    /// Queue messages for offline clients, which then reconnect
    Session(SessionArguments),
    /// Shared subscriptions
    Shared(SharedArguments),
    /// Slow subscribers alongside fast ones
    Slow(SlowArguments),
    /// TLS handshakes at a given rate, while message latency is measured
    TlsStorm(TlsStormArguments),
}

impl Scenario {
    /// The options that do not depend on the scenario.
    pub(crate) fn run_options(&self) -> SharedOptions<'_> {
        match self {
            Self::Connect(arguments) => arguments.run.shared(),
            Self::FanIn(arguments) => arguments.run.shared(),
            Self::FanOut(arguments) => arguments.run.shared(),
            Self::HeadOfLine(arguments) => arguments.run.shared(),
            Self::Idle(arguments) => arguments.run.shared(),
            Self::Mixed(arguments) | Self::Run(arguments) => arguments.shared(),
            Self::P2p(arguments) => arguments.run.shared(),
            Self::QuicRebind(arguments) => arguments.run.shared(),
            Self::RequestResponse(arguments) => arguments.run.shared(),
            Self::Retained(arguments) => arguments.run.shared(),
            Self::Session(arguments) => arguments.run.shared(),
            Self::Shared(arguments) => arguments.run.shared(),
            Self::Slow(arguments) => arguments.run.shared(),
            Self::TlsStorm(arguments) => arguments.run.shared(),
        }
    }
}

/// Arguments of `connect`.
#[derive(Debug, Args)]
pub(crate) struct ConnectArguments {
    /// Number of clients
    #[arg(short, long, value_name = "NUMBER", default_value_t = 1000)]
    pub(crate) clients: u32,
    /// Connection pattern
    #[arg(long, value_enum, value_name = "MODE", default_value_t = Mode::Ramp)]
    pub(crate) mode: Mode,
    /// How long to hold the connections once all are established
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration)]
    pub(crate) hold: Duration,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// The connection pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// At --connect-rate
    Ramp,
    /// All at once
    Storm,
    /// At --connect-rate; then all drop their connections and reconnect at once
    ReconnectStorm,
    /// Each client connects and disconnects repeatedly, for --duration
    Cycle,
}

/// Arguments of `fan-in`.
#[derive(Debug, Args)]
pub(crate) struct FanInArguments {
    /// Publishers, each with a topic
    #[arg(long, value_name = "NUMBER", default_value_t = 200)]
    pub(crate) publishers: u32,
    /// Subscribers, each of which gets everything
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) subscribers: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `fan-out`.
#[derive(Debug, Args)]
pub(crate) struct FanOutArguments {
    /// Publishers, each with a topic
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) publishers: u32,
    /// Subscribers, each of which gets everything
    #[arg(long, value_name = "NUMBER", default_value_t = 500)]
    pub(crate) subscribers: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `head-of-line`.
#[derive(Debug, Args)]
pub(crate) struct HeadOfLineArguments {
    /// Topics, each with a publisher
    #[arg(long, value_name = "NUMBER", default_value_t = 8)]
    pub(crate) topics: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `idle`.
#[derive(Debug, Args)]
pub(crate) struct IdleArguments {
    /// Number of clients
    #[arg(short, long, value_name = "NUMBER", default_value_t = 1000)]
    pub(crate) clients: u32,
    /// How long to hold the connections once all are established
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub(crate) hold: Duration,
    /// Subscribe each client to its own topic
    #[arg(long)]
    pub(crate) subscribe: bool,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `p2p`.
#[derive(Debug, Args)]
pub(crate) struct P2pArguments {
    /// Pairs of a publisher and its subscriber
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    pub(crate) pairs: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `quic-rebind`.
#[derive(Debug, Args)]
pub(crate) struct QuicRebindArguments {
    /// Pairs of a publisher and its subscriber
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    pub(crate) pairs: u32,
    /// Connections whose source port changes, per second
    #[arg(long, value_name = "PER_SECOND", default_value_t = 100.0)]
    pub(crate) moves: f64,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `request-response`.
#[derive(Debug, Args)]
pub(crate) struct RequestArguments {
    /// Clients that send requests
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    pub(crate) requesters: u32,
    /// Clients that send responses
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    pub(crate) responders: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `retained`.
#[derive(Debug, Args)]
pub(crate) struct RetainedArguments {
    /// Number of retained messages, each on its own topic
    #[arg(long, value_name = "NUMBER", default_value_t = 1000)]
    pub(crate) messages: u32,
    /// Subscribers, each of which fetches all of them
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    pub(crate) subscribers: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `session`.
#[derive(Debug, Args)]
pub(crate) struct SessionArguments {
    /// Clients that go offline and reconnect
    #[arg(short, long, value_name = "NUMBER", default_value_t = 100)]
    pub(crate) clients: u32,
    /// Messages queued for each client
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    pub(crate) messages: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `shared`.
#[derive(Debug, Args)]
pub(crate) struct SharedArguments {
    /// Publishers, each with a topic
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    pub(crate) publishers: u32,
    /// Subscribers of all groups together
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    pub(crate) subscribers: u32,
    /// Groups; each gets every message once
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) groups: u32,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `slow`.
#[derive(Debug, Args)]
pub(crate) struct SlowArguments {
    /// Subscribers that read as fast as they can; their latency is measured
    #[arg(long, value_name = "NUMBER", default_value_t = 50)]
    pub(crate) subscribers: u32,
    /// Subscribers that read slowly
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    pub(crate) slow: u32,
    /// Bytes per second that each of the slow ones reads
    #[arg(long, value_name = "BYTES", default_value_t = 10_000)]
    pub(crate) read_rate: u64,
    /// Messages per second that each of the slow ones takes and acknowledges, one at a time
    #[arg(long, value_name = "NUMBER", conflicts_with = "read_rate")]
    pub(crate) ack_rate: Option<u32>,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}

/// Arguments of `tls-storm`.
#[derive(Debug, Args)]
pub(crate) struct TlsStormArguments {
    /// Pairs of a publisher and its subscriber, whose messages are measured
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    pub(crate) pairs: u32,
    /// Clients that disconnect and reconnect in turn
    #[arg(short, long, value_name = "NUMBER", default_value_t = 1000)]
    pub(crate) clients: u32,
    /// Handshakes per second; resumed ones, or full ones with --tls-resumption false
    #[arg(long, value_name = "PER_SECOND", default_value_t = 200.0)]
    pub(crate) handshakes: f64,
    #[command(flatten)]
    pub(crate) run: RunOptions,
}
