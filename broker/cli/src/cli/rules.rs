//! The grammar of `skein acl`.

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};
use wire_text::Encoding;

use super::BrokerArguments;

/// Translates rules, or changes those of a running broker that has `type = built_in_database`.
#[derive(Debug, Subcommand)]
pub enum RulesCommand {
    /// Append ACL rules to the built-in database
    Add {
        /// A rule in ACL file syntax, for users, clients or all: 'allow user alice publish,subscribe home/#'
        #[arg(required = true, value_name = "RULE")]
        rules: Vec<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Clear the authorization cache, so that backends are queried again
    ClearCache {
        /// Only for this client ID
        client: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Delete all ACL rules of a client or a user
    Delete {
        /// Whose rules to delete
        #[arg(value_enum)]
        whose: RulesOf,
        /// Client ID or user name
        #[arg(required_if_eq_any = [("whose", "client"), ("whose", "user")])]
        name: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Print the rules of the built-in database in ACL file syntax, which `import` also reads
    Export {
        /// Print CSV, with one rule per row
        #[arg(long, conflicts_with = "json")]
        csv: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Import rules as `list` and `export` print them, replacing the rules of each client or user in the file. Or translate
    /// those of another broker (`--from`)
    Import {
        /// File to import
        #[arg(required_unless_present = "from", conflicts_with = "from")]
        file: Option<PathBuf>,
        /// Character encoding of a file without a byte order mark, such as gbk; default: utf-8
        #[arg(long, value_name = "LABEL", conflicts_with = "from")]
        encoding: Option<Encoding>,
        /// Translate the ACL file of another broker from standard input, with a warning for each rule whose meaning differs; exit
        /// code 1 if one is not understood
        #[arg(long, value_enum)]
        from: Option<RulesOrigin>,
        /// Show how many rules would change, without changing them
        #[arg(long, conflicts_with = "from")]
        dry_run: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the rules of the built-in database; ACL files are not included
    List {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// The scope of the rules to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RulesOf {
    /// The rules for all clients, which are evaluated last
    All,
    /// The rules of one client
    Client,
    /// Every rule in the database
    Everybody,
    /// The rules of one user
    User,
}

/// Brokers whose rules can be translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RulesOrigin {
    /// EMQX's `acl.conf`
    Emqx,
    /// Mosquitto's `acl_file`
    Mosquitto,
}
