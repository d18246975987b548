//! The grammar of the command line.

mod backup;
mod bridges;
mod config;
mod cutover;
mod dashboard;
mod delayed;
mod devices;
mod gateways;
mod help;
mod messages;
mod migrate;
mod operate;
mod plugins;
mod rule_engine;
mod rules;
mod running;
mod schemas;
mod streams;
mod tenants;
mod users;
mod webhooks;

use std::path::PathBuf;

use broker_api::Scope;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

pub use backup::{BackupCommand, Reason, RestoreArguments};
pub use bridges::{
    ActionsCommand, BridgeCommand, BridgeFile, BridgeId, BridgesCommand, DeadLetterOwner,
    DeadLettersCommand,
};
pub use config::{ConfigCommand, ConfigExportArguments};
pub use cutover::{CutoverArguments, CutoverCommand};
pub use dashboard::DashboardCommand;
pub use delayed::DelayedCommand;
pub use devices::{DevicesCommand, EnrolArguments, RemoveArguments};
pub use gateways::{GatewayCommand, GatewaysArguments, OneGateway};
pub use messages::{RequestArguments, SubscribeArguments};
pub use migrate::{ImportArguments, MigrateArguments, OtherBroker};
pub use operate::{
    AuditArguments, OperateCommand, TopArguments, TopicsArguments, TopicsCommand, TraceArguments,
    TraceCommand, TracePayload,
};
pub use plugins::{OnePlugin, PluginsCommand};
pub use rule_engine::{NewRule, RuleEngineCommand, RuleSample};
pub use rules::{RulesCommand, RulesOf, RulesOrigin};
pub use running::{
    ApiArguments, BanKind, BansCommand, BrokerArguments, ClientState, ClientsCommand,
    EvacuationArguments, ListenerChange, ListenersArguments, PublishArguments, RetainedCommand,
    SubscriptionsCommand, WatchArguments,
};
pub use schemas::SchemasCommand;
pub use streams::{
    QueueDeadLettersCommand, QueueSettings, QueuesCommand, StreamCommand, StreamName, StreamRange,
    StreamSettings, StreamsCommand,
};
pub use tenants::TenantsCommand;
pub use users::{PasswordHash, UsersCommand};
pub use webhooks::{AlarmsCommand, WebhookCommand};

/// An MQTT broker for Linux, built for very large numbers of devices.
#[derive(Debug, Parser)]
#[command(name = "skein", version, args_conflicts_with_subcommands = true)]
pub struct Cli {
    /// The subcommand; `run` by default.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Arguments for `skein` without a subcommand.
    #[command(flatten)]
    pub run: RunArguments,
}

/// The top-level subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Manage the ACL rules of a running broker, or translate those of other brokers
    #[command(subcommand)]
    Acl(RulesCommand),
    /// Manage the bans of a running broker
    #[command(subcommand)]
    Bans(BansCommand),
    /// Manage data bridges.
    #[command(flatten)]
    Bridges(BridgesCommand),
    /// List, inspect or disconnect the clients of a running broker
    #[command(subcommand)]
    Clients(ClientsCommand),
    /// Manage a cluster: create its key, show its nodes, join, drain or remove a node
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Check a configuration file, or show and change the configuration of a running broker
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Move running clients from EMQX or Mosquitto
    #[command(subcommand)]
    Cutover(CutoverCommand),
    /// Back up, restore, check or repair a broker's data
    #[command(subcommand)]
    Data(DataCommand),
    /// List or withdraw the delayed messages of a running broker
    #[command(subcommand)]
    Delayed(DelayedCommand),
    /// Start simulated devices with a rule, a flow and a stream on a running broker, or remove them
    Demo(DemoArguments),
    /// Describe this command line.
    #[command(flatten)]
    Describe(DescribeCommand),
    /// Enrol, revoke and remove devices, and see when they were last online
    #[command(subcommand)]
    Devices(DevicesCommand),
    /// List the gateways of a running broker, or manage one
    Gateways(GatewaysArguments),
    /// Create API keys for the file in `api.key_file`
    #[command(subcommand)]
    Keys(KeysCommand),
    /// List, start or stop the listeners of a running broker
    Listeners(ListenersArguments),
    /// Monitoring and diagnostic commands.
    #[command(flatten)]
    Operate(OperateCommand),
    /// Create and pack WebAssembly plugins, or manage those of a running broker
    #[command(subcommand)]
    Plugins(PluginsCommand),
    /// Publish a message through a running broker
    Publish(PublishArguments),
    /// Declare, inspect and purge the queues of a running broker
    #[command(subcommand)]
    Queues(QueuesCommand),
    /// Publish a command and print the reply. Exit code 1 if none arrives
    Request(RequestArguments),
    /// List, show or delete the retained messages of a running broker
    #[command(subcommand)]
    Retained(RetainedCommand),
    /// List, create, delete and test the SQL rules of a running broker
    #[command(subcommand)]
    RuleEngine(RuleEngineCommand),
    /// Run the broker until SIGTERM or SIGINT
    Run(RunArguments),
    /// List, add or delete the payload schemas of a running broker
    #[command(subcommand)]
    Schemas(SchemasCommand),
    /// Declare, read, purge and replay the streams of a running broker
    #[command(subcommand)]
    Streams(StreamsCommand),
    /// Print the messages that match a topic filter
    Subscribe(SubscribeArguments),
    /// List the subscriptions of a running broker
    #[command(subcommand)]
    Subscriptions(SubscriptionsCommand),
    /// Create, limit and remove isolated tenants, and see their usage
    #[command(subcommand)]
    Tenants(TenantsCommand),
    /// Manage the users of a running broker, or hash passwords for a user file
    #[command(subcommand)]
    Users(UsersCommand),
    /// Show a client's packets live
    Watch(WatchArguments),
}

/// Arguments of `skein run`.
#[derive(Args, Clone, Debug)]
pub struct RunArguments {
    /// Configuration file; without one, the defaults apply
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// Arguments of `skein demo`.
#[derive(Args, Clone, Debug)]
pub struct DemoArguments {
    /// Remove the devices, the rules and the stream
    #[arg(long)]
    pub remove: bool,
    /// The target broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// Generates shell completions and man pages.
#[derive(Debug, Subcommand)]
pub enum DescribeCommand {
    /// Print a shell completion script
    Completions {
        /// Target shell
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Write a man page for each command; exit code 2 on failure
    Manual {
        /// Write the guide instead, as Markdown; its index is guide/README.md
        #[arg(long)]
        guide: bool,
        /// Output directory, created if missing
        folder: PathBuf,
    },
}

/// Subcommands of `skein keys`.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Create an API key: print its line for the key file, and its secret to standard error
    Make {
        /// Name of the key
        name: String,
        /// Role of the key
        #[arg(long, value_enum, default_value = "administrator")]
        role: KeyRole,
        /// Comma-separated API scopes; default: all
        #[arg(long, value_delimiter = ',', value_parser = scope())]
        scopes: Vec<Scope>,
        /// Confine the key to this isolated tenant
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        /// Expiry time, such as 2027-01-31T12:00:00Z, or a duration from now, such as 2h
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
    },
}

/// The role of an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum KeyRole {
    /// Full access
    Administrator,
    /// Publishing only
    Publisher,
    /// Read-only access
    Viewer,
}

/// Parses an API scope.
fn scope() -> impl TypedValueParser<Value = Scope> {
    PossibleValuesParser::new(Scope::ALL.map(Scope::name)).try_map(|name| name.parse::<Scope>())
}

impl From<KeyRole> for broker_api::Role {
    fn from(role: KeyRole) -> Self {
        match role {
            KeyRole::Administrator => Self::Administrator,
            KeyRole::Publisher => Self::Publisher,
            KeyRole::Viewer => Self::Viewer,
        }
    }
}

/// Subcommands of `skein cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Drain a node: move all its clients and sessions to other nodes, so that it can be taken out of the cluster
    Evacuate(EvacuationArguments),
    /// Join a running broker to another node and its cluster. Both need the same cluster key
    Join {
        /// Host name or address of the other node, with the port of its `cluster.bind`
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Generate the cluster key that all nodes share; exit code 2 on failure
    Keygen {
        /// Output file, which must not exist yet
        file: PathBuf,
    },
    /// Leave the cluster and run standalone until the next restart
    Leave {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Move the sessions that exceed this node's share to other nodes
    Rebalance(EvacuationArguments),
    /// Restore a majority after core nodes are lost for good. Run it on one remaining core node
    Recover {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Remove a dead node from the cluster. Run it on any live node
    Remove {
        /// Name or ID of the dead node
        node: String,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Show the nodes and partitions of the cluster; exit code 2 if the query fails
    Status {
        /// The target broker.
        #[command(flatten)]
        api: ApiArguments,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
}

/// Manages stored data. All commands but `backup` and `checkpoint` need a stopped broker, or a checkpoint.
#[derive(Debug, Subcommand)]
pub enum DataCommand {
    /// Manage the backup archives of a running broker, and restore one, which restarts it
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Create a checkpoint of a running broker's data; exit code 2 on failure
    Checkpoint {
        /// Name of the checkpoint, which becomes a directory in `checkpoints` of `node.data_dir`
        name: String,
        /// The target broker.
        #[command(flatten)]
        api: ApiArguments,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
    /// Check the integrity of a data directory; exit code 1 if it is damaged, 2 if the check can't run
    Check {
        /// The data directory.
        #[command(flatten)]
        folder: DataFolder,
    },
    /// Confirm that a running copy of a backup is the real broker. All its nodes restart, and then connect to outside systems
    Confirm {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Export all data to an archive; exit code 1 if damaged data was skipped, 2 if no archive was written
    Export {
        /// The data directory.
        #[command(flatten)]
        folder: DataFolder,
        /// Archive to write, which must not exist yet
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
    },
    /// Restore an archive into a stopped broker's data directory; exit code 2 if that fails or is refused. With `--from emqx-api URL`, copy the data of a
    /// running EMQX into a running broker; exit code 1 if an item was refused, 2 if a broker can't be reached
    Import(ImportArguments),
    /// Save all that is readable into a new data directory, leaving the original unchanged; exit code 1 if data was
    /// lost, 2 if nothing was written
    Repair {
        /// The data directory.
        #[command(flatten)]
        folder: DataFolder,
        /// The new data directory, which must not exist yet
        #[arg(long, value_name = "FOLDER")]
        to: PathBuf,
    },
}

/// Selects a data directory and the output format.
#[derive(Args, Clone, Debug)]
pub struct DataFolder {
    /// The broker's `node.data_dir`, or a checkpoint
    #[arg(long, value_name = "FOLDER")]
    pub data_dir: PathBuf,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

impl Cli {
    /// The subcommand, which defaults to `run`.
    #[must_use]
    pub fn into_command(self) -> Command {
        self.command.unwrap_or(Command::Run(self.run))
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_grammar_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_default_command_is_run() {
        let command = |line: &str| Cli::try_parse_from(line.split(' ')).map(Cli::into_command);
        assert!(matches!(
            command("skein"),
            Ok(Command::Run(RunArguments { config: None }))
        ));
        for line in ["skein --config a.conf", "skein run --config a.conf"] {
            let Ok(Command::Run(arguments)) = command(line) else {
                unreachable!("{line}")
            };
            assert_eq!(arguments.config, Some(PathBuf::from("a.conf")), "{line}");
        }
        assert!(command("skein config check").is_err());
        assert!(command("skein config show --origin").is_ok());
        assert!(command("skein --config a.conf config show").is_err());
    }
}
