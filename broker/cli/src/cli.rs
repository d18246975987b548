//! The grammar of the command line.

mod backup;
mod bridges;
mod config;
mod dashboard;
mod gateways;
mod migrate;
mod operate;
mod rule_engine;
mod rules;
mod running;
mod users;

use std::path::PathBuf;

use broker_api::Scope;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

pub use backup::BackupCommand;
pub use bridges::{BridgeCommand, BridgeFile, BridgeId, BridgesCommand};
pub use config::ConfigCommand;
pub use dashboard::DashboardCommand;
pub use gateways::{GatewayCommand, GatewaysArguments, OneGateway};
pub use migrate::{ImportArguments, MigrateArguments, OtherBroker};
pub use operate::{
    OperateCommand, TopArguments, TopicsArguments, TopicsCommand, TraceArguments, TraceCommand,
    TracePayload,
};
pub use rule_engine::{NewRule, RuleEngineCommand, RuleSample};
pub use rules::{RulesCommand, RulesOf, RulesOrigin};
pub use running::{
    BanKind, BansCommand, BrokerArguments, ClientState, ClientsCommand, EvacuationArguments,
    ListenerChange, ListenersArguments, PublishArguments, RetainedCommand, SubscriptionsCommand,
    WatchArguments,
};
pub use users::{PasswordHash, UsersCommand};

/// An MQTT broker for Linux machines that carry very many devices.
#[derive(Debug, Parser)]
#[command(name = "skein", version, args_conflicts_with_subcommands = true)]
pub struct Cli {
    /// What to do; nothing means `run`.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// What bare `skein` runs with.
    #[command(flatten)]
    pub run: RunArguments,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Say who may not connect to a running broker
    #[command(subcommand)]
    Bans(BansCommand),
    /// Manage data bridges.
    #[command(flatten)]
    Bridges(BridgesCommand),
    /// Ask a running broker for its clients, or end one's session
    #[command(subcommand)]
    Clients(ClientsCommand),
    /// Make a cluster's key, see who belongs to the cluster, or have a node give its clients away
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Look at a configuration without running it, or change that of a running broker
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Copy, check, export or import what a broker has stored
    #[command(subcommand)]
    Data(DataCommand),
    /// Describe this command line.
    #[command(flatten)]
    Describe(DescribeCommand),
    /// List the gateways of a running broker, or manage one
    Gateways(GatewaysArguments),
    /// Make keys for the file that `api.key_file` names
    #[command(subcommand)]
    Keys(KeysCommand),
    /// List the listeners of a running broker, or open and close them
    Listeners(ListenersArguments),
    /// Ask how a running broker is and was.
    #[command(flatten)]
    Operate(OperateCommand),
    /// Have a running broker publish a message
    Publish(PublishArguments),
    /// Ask a running broker for retained messages, or have it forget one
    #[command(subcommand)]
    Retained(RetainedCommand),
    /// List, create, delete and test the SQL rules of a running broker
    #[command(subcommand)]
    RuleEngine(RuleEngineCommand),
    /// Change the ACL rules of a running broker, or translate those of other brokers
    #[command(subcommand, visible_alias = "acl")]
    Rules(RulesCommand),
    /// Run the broker until SIGTERM or SIGINT
    Run(RunArguments),
    /// Ask a running broker for subscriptions
    #[command(subcommand)]
    Subscriptions(SubscriptionsCommand),
    /// Make users for the file that `authentication` names, or change those of a running broker
    #[command(subcommand)]
    Users(UsersCommand),
    /// Show a client's packets as they come and go
    Watch(WatchArguments),
}

/// What the broker runs with.
#[derive(Args, Clone, Debug)]
pub struct RunArguments {
    /// Configuration file; without one the defaults hold
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// Describes this command line.
#[derive(Debug, Subcommand)]
pub enum DescribeCommand {
    /// Write a script with which a shell completes these commands
    Completions {
        /// Which shell
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Write a page for `man` about each command; exit code 2 if they can't be written
    Manual {
        /// The folder, which is made if it is not there
        folder: PathBuf,
    },
}

/// Makes API keys.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Write the line of a new key, and its secret to standard error
    Make {
        /// What the key will be called
        name: String,
        /// What it is good for
        #[arg(long, value_enum, default_value = "administrator")]
        role: KeyRole,
        /// The parts of the API that it is for, with commas between them; without this all
        #[arg(long, value_delimiter = ',', value_parser = scope())]
        scopes: Vec<Scope>,
        /// When it ends, such as 2027-01-31T12:00:00Z
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
    },
}

/// What an API key is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum KeyRole {
    /// Everything
    Administrator,
    /// Publishing messages, and nothing else
    Publisher,
    /// Looking at everything
    Viewer,
}

/// Reads the name of a part of the API.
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

/// Several machines as one broker.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Have a running broker give all its clients and their sessions to the other nodes, so that it can be taken out of the
    /// cluster
    Evacuate(EvacuationArguments),
    /// Have a running broker join another node of its cluster, and all that this one knows. Both need the same key
    Join {
        /// Where the other node is: the name or address and the port of its `cluster.bind`
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// Which broker joins it.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Make the secret that all nodes of a cluster share; exit code 2 if there is no file then
    Keygen {
        /// The file, which must not be there yet
        file: PathBuf,
    },
    /// Have a running broker leave its cluster and go on alone, until it is started again
    Leave {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Have a running broker give as many sessions to the other nodes as it has above its share
    Rebalance(EvacuationArguments),
    /// Restore a majority for the configuration after core nodes are lost for good. Run it on one remaining core node
    Recover {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Have all nodes forget one that is down and won't come back. Any of the others can be asked
    Remove {
        /// The name or id of the node that is down
        node: String,
        /// Which broker is asked.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Ask a running broker for the nodes of its cluster; exit code 2 if it does not say
    Status {
        /// Configuration file of the broker, which says where it is asked; without one /etc/skein/skein.conf if it is there
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// One JSON object instead of lines
        #[arg(long)]
        json: bool,
    },
}

/// Does something with what is stored. All but `backup` and `checkpoint` need the broker to be stopped, or a copy.
#[derive(Debug, Subcommand)]
pub enum DataCommand {
    /// Have a running broker write archives of its store, and read one in at its next start
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Have a running broker copy its store; exit code 2 if there is no copy
    Checkpoint {
        /// Name of the copy, which becomes a folder in `checkpoints` of `node.data_dir`
        name: String,
        /// Configuration file of the broker, which says where it is asked; without one /etc/skein/skein.conf if it is there
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// One JSON object instead of a line
        #[arg(long)]
        json: bool,
    },
    /// Read everything and see whether it fits together; exit code 1 if not, 2 if that can't be told
    Check {
        /// Where.
        #[command(flatten)]
        folder: DataFolder,
    },
    /// Write everything to one file; exit code 1 if damage had to be left out, 2 if there is no file
    Export {
        /// Where.
        #[command(flatten)]
        folder: DataFolder,
        /// The archive, which must not be there yet
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
    },
    /// Import an archive atomically; exit code 2 if nothing was imported. With `--from emqx-api URL`, copy the data of a
    /// running EMQX into a running broker; exit code 1 if an item was refused, 2 if a broker can't be reached
    Import(ImportArguments),
    /// Save all that is readable into a new data directory, leaving the original unchanged; exit code 1 if data was
    /// lost, 2 if nothing was written
    Repair {
        /// Where.
        #[command(flatten)]
        folder: DataFolder,
        /// The new data directory, which must not exist yet
        #[arg(long, value_name = "FOLDER")]
        to: PathBuf,
    },
}

/// Which folder, and how to speak of it.
#[derive(Args, Clone, Debug)]
pub struct DataFolder {
    /// `node.data_dir` of the broker, or a copy of its store
    #[arg(long, value_name = "FOLDER")]
    pub data_dir: PathBuf,
    /// One JSON object instead of lines
    #[arg(long)]
    pub json: bool,
}

impl Cli {
    /// The command that was meant.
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
    fn nothing_means_run() {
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
