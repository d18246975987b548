//! What may be done with users.

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};

use super::BrokerArguments;

/// Makes users, or changes those of a running broker that has `backend = built_in_database`.
#[derive(Debug, Subcommand)]
pub enum UsersCommand {
    /// Add a user to a running broker; the password is read from standard input
    Add {
        /// What the client will call itself
        name: String,
        /// Let the user publish and subscribe to everything, whatever the rules say
        #[arg(long)]
        superuser: bool,
        /// How the password is kept; without this as the broker's configuration says, usually argon2id
        #[arg(long, value_enum)]
        hash: Option<PasswordHash>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Delete a user of a running broker; whoever is connected stays
    Delete {
        /// The user
        name: String,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Write the users of a running broker with their hashes, as `import` and `authentication` read them
    Export {
        /// As a table: `user_id,password_hash,salt,is_superuser`
        #[arg(long)]
        csv: bool,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Write the line of a user, `name:hash`, for a password that is read from standard input
    Hash {
        /// What the client will call itself
        name: String,
        /// Let the user publish and subscribe to everything, whatever the rules say
        #[arg(long)]
        superuser: bool,
        /// How the password is kept
        #[arg(long, value_enum, default_value = "argon2id")]
        hash: PasswordHash,
    },
    /// Import users into a running broker: lines as `hash` writes them, a CSV table with the columns
    /// `user_id,password_hash,salt,is_superuser` or `user_id,password,is_superuser`, or JSON objects with these fields
    Import {
        /// The file
        file: PathBuf,
        /// Hash function of bare digests; default: the broker's `password_hash_algorithm`, or sha256
        #[arg(long, value_parser = ["md5", "sha1", "sha256", "sha512", "sm3"])]
        hash_function: Option<String>,
        /// Position of the salt in bare digests; default: the broker's `password_hash_algorithm`
        #[arg(long, value_parser = ["prefix", "suffix", "disable"])]
        salt_position: Option<String>,
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the users of a running broker
    List {
        /// Which broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// How a password is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PasswordHash {
    /// For those who send it
    Argon2id,
    /// For those who may use SCRAM-SHA-256, too
    ScramSha256,
    /// For those who may use SCRAM-SHA-512, too
    ScramSha512,
}

impl PasswordHash {
    /// The word that the API has for it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Argon2id => "argon2id",
            Self::ScramSha256 => "scram_sha256",
            Self::ScramSha512 => "scram_sha512",
        }
    }
}
