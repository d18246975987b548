//! The grammar of commands that manage a running broker.

use core::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use wire_text::Encoding;

/// Locates the API of a running broker, on this machine or by its URL.
#[derive(Args, Clone, Debug, Default)]
pub struct ApiArguments {
    /// The broker's configuration file, used to find its API; default: /etc/skein/skein.conf if it exists
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// File with an API key, `name:secret`; default: `api.key` in the broker's data directory
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// URL of a remote broker's API, such as `https://mqtt.example.org:18083`; needs --key
    #[arg(
        id = "api_url",
        long = "url",
        alias = "api-url",
        value_name = "URL",
        conflicts_with = "config"
    )]
    pub url: Option<String>,
    /// CA bundle (PEM) used to verify the API at that URL; without one, the system's CAs
    #[arg(
        id = "api_cacert",
        long = "cacert",
        alias = "api-cacert",
        value_name = "FILE",
        requires = "api_url",
        conflicts_with = "config"
    )]
    pub cacert: Option<PathBuf>,
}

/// Selects a running broker and the output format. Exit code 1 if it refuses the request, 2 if it can't be reached.
#[derive(Args, Clone, Debug, Default)]
pub struct BrokerArguments {
    /// Its API.
    #[command(flatten)]
    pub api: ApiArguments,
    /// Print JSON; lists have one object per line
    #[arg(long)]
    pub json: bool,
    /// Query or change only this node of a cluster
    #[arg(long = "node", value_name = "NAME")]
    pub only_node: Option<String>,
}

/// Arguments of `skein cluster evacuate` and `rebalance`.
#[derive(Args, Clone, Debug)]
pub struct EvacuationArguments {
    /// Sessions to move per second, connected or offline
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: u32,
    /// Seconds for which the health check fails before the first client is disconnected, so that load balancers notice
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(..=3600))]
    pub wait: u32,
    /// Server Reference for MQTT 5.0 clients, such as north-2.example.org:8883; default: `cluster.server_reference`
    #[arg(long, value_name = "SERVER")]
    pub to: Option<String>,
    /// Tell clients that the move is permanent (0x9D, Server moved)
    #[arg(long)]
    pub for_good: bool,
    /// Return only when the sessions have left, for a `preStop` hook or an upgrade script
    #[arg(long)]
    pub until_done: bool,
    /// Seconds after which `--until-done` fails; the sessions keep moving
    #[arg(long, default_value_t = 3600, requires = "until_done")]
    pub timeout: u32,
    /// Cancel: keep the remaining clients and accept new ones again
    #[arg(long, conflicts_with_all = ["rate", "wait", "to", "for_good", "until_done"])]
    pub stop: bool,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Subcommands of `skein clients`.
#[derive(Debug, Subcommand)]
pub enum ClientsCommand {
    /// Disconnect a client, and keep its session with its queued messages
    Disconnect {
        /// Client ID
        client: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Disconnect a client and end its session; its queued messages are lost
    Kick {
        /// Client ID
        client: String,
        /// On a terminal, do not ask before discarding queued messages
        #[arg(long)]
        yes: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the messages in a client's queue with their IDs, or withdraw one
    Queue {
        /// Client ID
        client: String,
        /// Remove the message with this ID from the queue
        #[arg(long, value_name = "ID")]
        withdraw: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List connected clients and offline sessions
    List {
        /// Only client IDs that contain this text
        part: Option<String>,
        /// Only connected clients with this user name
        #[arg(long)]
        user: Option<String>,
        /// Only clients at this IP address
        #[arg(long)]
        address: Option<IpAddr>,
        /// Only clients of this listener, such as `tcp:default`
        #[arg(long)]
        listener: Option<String>,
        /// Only connected or only disconnected clients
        #[arg(long, value_enum)]
        state: Option<ClientState>,
        /// Only the clients with the most queued messages, longest queue first: 20, or as many as --limit says, up to 1,000
        #[arg(long)]
        longest: bool,
        /// Maximum number of rows
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        limit: usize,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the details of a client
    Show {
        /// Client ID
        client: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Lists or changes listeners.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ListenersArguments {
    /// The subcommand; without one, the listeners are listed.
    #[command(subcommand)]
    pub change: Option<ListenerChange>,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Starts, stops or restarts a listener.
#[derive(Clone, Debug, Subcommand)]
pub enum ListenerChange {
    /// Restart a listener
    Restart {
        /// Listener ID, such as tcp:default
        id: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Start a listener; this persists across restarts
    Start {
        /// Listener ID, such as tcp:default
        id: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Stop a listener; this persists across restarts
    Stop {
        /// Listener ID, such as tcp:default
        id: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Subcommands of `skein bans`.
#[derive(Debug, Subcommand)]
pub enum BansCommand {
    /// Add a ban, and disconnect the clients that match it
    Add {
        /// Type of the ban
        #[arg(value_enum)]
        kind: BanKind,
        /// Client ID, user name, address, network or regular expression
        who: String,
        /// Expiry time, such as 2027-01-31T12:00:00Z, or a duration from now, such as 2h
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
        /// Reason, shown in the list of bans
        #[arg(long, default_value = "", hide_default_value = true)]
        reason: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Delete a ban
    Delete {
        /// Type of the ban
        #[arg(value_enum)]
        kind: BanKind,
        /// Client ID, user name, address, network or regular expression
        who: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Import bans: the output of `list --json`, or CSV with the columns `as`, `who` and optionally `until`, `reason`, `by` and
    /// `at`
    Import {
        /// File to import
        file: PathBuf,
        /// Character encoding of a file without a byte order mark, such as gbk; default: utf-8
        #[arg(long, value_name = "LABEL")]
        encoding: Option<Encoding>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List bans, except those in `banned.file`
    List {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// The client attribute that a ban matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BanKind {
    /// A client ID
    Client,
    /// A regular expression for whole client IDs
    Clients,
    /// A user name
    User,
    /// A regular expression for whole user names
    Users,
    /// An IP address
    Address,
    /// A network, such as 198.51.100.0/24
    Network,
}

impl BanKind {
    /// The name used by the API.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Client => "clientid",
            Self::Clients => "clientid_re",
            Self::User => "username",
            Self::Users => "username_re",
            Self::Address => "peerhost",
            Self::Network => "peerhost_net",
        }
    }
}

/// The connection state of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClientState {
    /// Connected clients
    Connected,
    /// Offline sessions
    Disconnected,
}

impl ClientState {
    /// The name used by the API.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Disconnected => "disconnected",
        }
    }
}

/// Subcommands of `skein subscriptions`.
#[derive(Debug, Subcommand)]
pub enum SubscriptionsCommand {
    /// List subscriptions
    List {
        /// Only subscriptions of this client
        #[arg(long)]
        client: Option<String>,
        /// Only subscriptions with this exact topic filter
        #[arg(long)]
        topic: Option<String>,
        /// Maximum number of rows
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        limit: usize,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Subcommands of `skein retained`.
#[derive(Debug, Subcommand)]
pub enum RetainedCommand {
    /// Delete the retained message of a topic, or all that match a filter; subscribers are not notified
    Forget {
        /// The topic, or a filter such as `plant/#`
        topic: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List retained messages
    List {
        /// Only topics that match this filter
        filter: Option<String>,
        /// Maximum number of rows
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        limit: usize,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Print the raw payload of a retained message
    Show {
        /// The topic
        topic: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Arguments of `skein publish`.
#[derive(Args, Clone, Debug)]
pub struct PublishArguments {
    /// Topic name
    pub topic: String,
    /// Payload; default: read from standard input
    pub payload: Option<String>,
    /// Quality of service
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=2))]
    pub qos: u8,
    /// Publish as a retained message
    #[arg(long)]
    pub retain: bool,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Arguments of `skein watch`.
#[derive(Args, Clone, Debug)]
pub struct WatchArguments {
    /// Client ID
    #[arg(required_unless_present_any = ["address", "topic"], conflicts_with = "address")]
    pub client: Option<String>,
    /// Watch all clients at this IP address
    #[arg(long)]
    pub address: Option<IpAddr>,
    /// Watch PUBLISH packets that match this topic filter, in both directions
    #[arg(long, conflicts_with_all = ["client", "address"])]
    pub topic: Option<String>,
    /// Also show the beginning of each payload
    #[arg(long)]
    pub payload: bool,
    /// Stop after this many seconds; default: one hour
    #[arg(long)]
    pub seconds: Option<u32>,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
