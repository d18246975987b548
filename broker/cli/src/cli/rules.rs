//! What may be done with rules.

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};

use super::BrokerArguments;

/// Translates rules, or changes those of a running broker that has `type = built_in_database`.
#[derive(Debug, Subcommand)]
pub enum RulesCommand {
    /// Give clients and users of a running broker rules, behind those that they have
    Add {
        /// A rule as in a file: 'allow user alice publish,subscribe home/#'. It is for users, for clients, or for all
        #[arg(required = true, value_name = "RULE")]
        rules: Vec<String>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Have servers and databases asked again about what clients may do, in place of what they have said lately
    ClearCache {
        /// Only about this client
        client: Option<String>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Take all rules away from a client or a user of a running broker
    Delete {
        /// Whose
        #[arg(value_enum)]
        whose: RulesOf,
        /// The client id or user name
        #[arg(required_if_eq_any = [("whose", "client"), ("whose", "user")])]
        name: Option<String>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Write the rules of a running broker as lines, as `import` and `authorization.sources` read them
    Export {
        /// As a table with a rule in each line
        #[arg(long, conflicts_with = "json")]
        csv: bool,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Have a running broker take over rules as `list` and `export` write them, all or none: whoever is named there has these and
    /// no others from then on. Or translate those of another broker (`--from`)
    Import {
        /// The file
        #[arg(required_unless_present = "from", conflicts_with = "from")]
        file: Option<PathBuf>,
        /// Translate the ACL file of another broker from standard input, with a warning for each rule whose meaning differs; exit
        /// code 1 if one is not understood
        #[arg(long, value_enum)]
        from: Option<RulesOrigin>,
        /// Change nothing, and say how many rules would be others
        #[arg(long, conflicts_with = "from")]
        dry_run: bool,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the rules of a running broker, but for those of files
    List {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Whose rules go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RulesOf {
    /// Those of all, which come behind the others
    All,
    /// Those of a client
    Client,
    /// Everybody's
    Everybody,
    /// Those of a user
    User,
}

/// Brokers whose rules can be translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RulesOrigin {
    /// The file that `authorization.sources` names there, `acl.conf`
    Emqx,
    /// The file that `acl_file` names there
    Mosquitto,
}
