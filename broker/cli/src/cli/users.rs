//! The grammar of `skein users`.

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};
use wire_text::Encoding;

use super::BrokerArguments;

/// Hashes passwords, or manages the users in a running broker's built-in database.
#[derive(Debug, Subcommand)]
pub enum UsersCommand {
    /// Add a user to a running broker; the password is read from standard input
    Add {
        /// User name
        name: String,
        /// Make the user a superuser, which bypasses the ACL
        #[arg(long)]
        superuser: bool,
        /// Password hash algorithm; default: the broker's setting, usually argon2id
        #[arg(long, value_enum)]
        hash: Option<PasswordHash>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Delete a user of a running broker, and disconnect its clients
    Delete {
        /// User name
        name: String,
        /// Also end the sessions of those clients; their queued messages are lost
        #[arg(long)]
        disconnect: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Print the users of a running broker with their password hashes, in the format of a user file, which `import` also reads
    Export {
        /// Print CSV: `user_id,password_hash,salt,is_superuser`
        #[arg(long)]
        csv: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Add users with random secrets to a running broker, and print them once as CSV; their fast hash allows several thousand logins per
    /// second and core
    Generate {
        /// File with one user name per line
        #[arg(long, value_name = "FILE", required_unless_present = "count", conflicts_with_all = ["count", "prefix"])]
        names: Option<PathBuf>,
        /// Character encoding of a file without a byte order mark, such as gbk; default: utf-8
        #[arg(long, value_name = "LABEL", conflicts_with = "count")]
        encoding: Option<Encoding>,
        /// Number of users, which are named by the prefix and a number from 1
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
        count: Option<u32>,
        /// Prefix of the numbered names
        #[arg(long, default_value = "device-")]
        prefix: String,
        /// Replace existing users, which lose their password and superuser flag
        #[arg(long)]
        replace: bool,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Hash a password from standard input, and print the line `name:hash` for a user file
    Hash {
        /// User name
        name: String,
        /// Make the user a superuser, which bypasses the ACL
        #[arg(long)]
        superuser: bool,
        /// Password hash algorithm
        #[arg(long, value_enum, default_value = "argon2id")]
        hash: PasswordHash,
    },
    /// Import users into a running broker: lines as `hash` writes them, a CSV table with the columns
    /// `user_id,password_hash,salt,is_superuser` or `user_id,password,is_superuser`, or JSON objects with these fields
    Import {
        /// File to import
        file: PathBuf,
        /// Character encoding of a file without a byte order mark, such as gbk; default: utf-8
        #[arg(long, value_name = "LABEL")]
        encoding: Option<Encoding>,
        /// Enrol the users as devices, each bound to the client ID of the same name; needs plain passwords
        #[arg(long, conflicts_with_all = ["hash_function", "salt_position"])]
        devices: bool,
        /// Hash function of bare digests; default: the broker's `password_hash_algorithm`, or sha256
        #[arg(long, value_parser = ["md5", "sha1", "sha256", "sha512", "sm3"])]
        hash_function: Option<String>,
        /// Position of the salt in bare digests; default: the broker's `password_hash_algorithm`
        #[arg(long, value_parser = ["prefix", "suffix", "disable"])]
        salt_position: Option<String>,
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// List the users of a running broker
    List {
        /// The target broker.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// A password hash algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PasswordHash {
    /// Password authentication only; about 20 logins per second and core
    Argon2id,
    /// Password authentication and SCRAM-SHA-256; about 130 password logins per second and core
    ScramSha256,
    /// Password authentication and SCRAM-SHA-512; on the order of 100 password logins per second and core
    ScramSha512,
}

impl PasswordHash {
    /// The name used by the API.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Argon2id => "argon2id",
            Self::ScramSha256 => "scram_sha256",
            Self::ScramSha512 => "scram_sha512",
        }
    }
}
