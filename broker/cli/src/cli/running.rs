//! What may be asked of a running broker.

use core::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// Which running broker is asked, and how its answer is shown. Exit code 1 if it refuses, 2 if it can't be asked.
#[derive(Args, Clone, Debug)]
pub struct BrokerArguments {
    /// Configuration file of the broker, which says where it is asked; without one /etc/skein/skein.conf if it is there
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// File with an API key, `name:secret`; without one `api.key` in the broker's data folder
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// JSON; lists have one object a line
    #[arg(long)]
    pub json: bool,
    /// Ask or change only this node of a cluster
    #[arg(long = "node", value_name = "NAME")]
    pub only_node: Option<String>,
}

/// How clients leave a node.
#[derive(Args, Clone, Debug)]
pub struct EvacuationArguments {
    /// Sessions that leave in a second, with and without a client
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: u32,
    /// Seconds for which the node is not ready before the first client is told to go, so that load balancers see it
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(..=3600))]
    pub wait: u32,
    /// Where MQTT 5.0 clients are told to go, such as north-2.example.org:8883; without this what `cluster.server_reference`
    /// says
    #[arg(long, value_name = "SERVER")]
    pub to: Option<String>,
    /// Tell clients that the node will not be back
    #[arg(long)]
    pub for_good: bool,
    /// Return only when the sessions have left, as a `preStop` hook or an upgrade script needs
    #[arg(long)]
    pub until_done: bool,
    /// Seconds after which `--until-done` fails; the sessions go on leaving
    #[arg(long, default_value_t = 3600, requires = "until_done")]
    pub timeout: u32,
    /// Have the node keep the clients that it has, and take others again
    #[arg(long, conflicts_with_all = ["rate", "wait", "to", "for_good", "until_done"])]
    pub stop: bool,
    /// Which broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Asks for clients.
#[derive(Debug, Subcommand)]
pub enum ClientsCommand {
    /// Disconnect a client and end its session; what waits for it is lost
    Kick {
        /// Its client id
        client: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List clients, and sessions whose clients are away
    List {
        /// Only those with this in their client id
        part: Option<String>,
        /// Only those with this user name
        #[arg(long)]
        user: Option<String>,
        /// Only those at this address
        #[arg(long)]
        address: Option<IpAddr>,
        /// Only those that came through this listener, such as `tcp:default`
        #[arg(long)]
        listener: Option<String>,
        /// Only those that are there, or only those that are not
        #[arg(long, value_enum)]
        state: Option<ClientState>,
        /// Show so many at the most
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        limit: usize,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show all that is known of a client
    Show {
        /// Its client id
        client: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Lists or changes listeners.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ListenersArguments {
    /// What to change; nothing means to list them.
    #[command(subcommand)]
    pub change: Option<ListenerChange>,
    /// Which broker is to list them.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Opens or closes a listener, now and after each start.
#[derive(Clone, Debug, Subcommand)]
pub enum ListenerChange {
    /// Close a listener and open it again
    Restart {
        /// Such as tcp:default
        id: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Open a listener, now and after each start
    Start {
        /// Such as tcp:default
        id: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Close a listener, now and after each start
    Stop {
        /// Such as tcp:default
        id: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Changes who may not connect.
#[derive(Debug, Subcommand)]
pub enum BansCommand {
    /// Ban somebody, who is disconnected if he is there
    Add {
        /// By what
        #[arg(value_enum)]
        kind: BanKind,
        /// Who
        who: String,
        /// When it ends, such as 2027-01-31T12:00:00Z
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
        /// Why, for those who read the list
        #[arg(long, default_value = "", hide_default_value = true)]
        reason: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// End a ban
    Delete {
        /// By what
        #[arg(value_enum)]
        kind: BanKind,
        /// Who
        who: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Ban all who stand in a file, or nobody if there is a mistake in it: a table whose first line names `as`, `who` and, if you like,
    /// `until`, `reason`, `by` and `at`, or what `list --json` writes
    Import {
        /// The file
        file: PathBuf,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List bans, but for those of the file that `banned.file` names
    List {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// By what somebody is banned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum BanKind {
    /// A client id
    Client,
    /// A regular expression for whole client ids
    Clients,
    /// A user name
    User,
    /// A regular expression for whole user names
    Users,
    /// An address
    Address,
    /// A network, such as 198.51.100.0/24
    Network,
}

impl BanKind {
    /// The word that the API has for it.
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

/// Whether a client is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClientState {
    /// It is
    Connected,
    /// It is away, and its session waits
    Disconnected,
}

impl ClientState {
    /// The state in a word.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Disconnected => "disconnected",
        }
    }
}

/// Asks for subscriptions.
#[derive(Debug, Subcommand)]
pub enum SubscriptionsCommand {
    /// List subscriptions
    List {
        /// Only those of this client
        #[arg(long)]
        client: Option<String>,
        /// Only those with this topic filter, as it is listed
        #[arg(long)]
        topic: Option<String>,
        /// Show so many at the most
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        limit: usize,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Asks for retained messages.
#[derive(Debug, Subcommand)]
pub enum RetainedCommand {
    /// Forget a topic's message, or all that match a filter; subscribers are not told
    Forget {
        /// The topic, or a filter such as `plant/#`
        topic: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List retained messages
    List {
        /// Only those whose topics match this filter
        filter: Option<String>,
        /// Show so many at the most
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        limit: usize,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Write a topic's message as it is
    Show {
        /// The topic
        topic: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// A message.
#[derive(Args, Clone, Debug)]
pub struct PublishArguments {
    /// Its topic
    pub topic: String,
    /// What it says; without this, what comes from standard input
    pub payload: Option<String>,
    /// Quality of service
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=2))]
    pub qos: u8,
    /// Keep it for who subscribes later
    #[arg(long)]
    pub retain: bool,
    /// Which broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Whom to watch.
#[derive(Args, Clone, Debug)]
pub struct WatchArguments {
    /// The client id
    #[arg(required_unless_present_any = ["address", "topic"], conflicts_with = "address")]
    pub client: Option<String>,
    /// Everybody at this address
    #[arg(long)]
    pub address: Option<IpAddr>,
    /// Publishes that match this filter, whoever sends or gets them
    #[arg(long, conflicts_with_all = ["client", "address"])]
    pub topic: Option<String>,
    /// Show the start of payloads, too
    #[arg(long)]
    pub payload: bool,
    /// End after so many seconds; without this after an hour
    #[arg(long)]
    pub seconds: Option<u32>,
    /// Which broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
