//! `authorization`: what clients may do.

use super::{DatabaseConfig, HttpConfig, LdapConfig, QuestionsConfig};
use crate::field::section;
use crate::value::{DenyAction, Interval, List, Permission, SourceType};

section! {
    /// What clients may publish and subscribe to. Without `sources` that is everything.
    pub struct AuthorizationConfig {
        /// What holds if no rule fits.
        no_match: Permission = "deny" => AtReload,
        /// What happens to a client that tries what it may not: it is told (`ignore`), or has to go
        /// (`disconnect`).
        deny_action: DenyAction = "ignore" => AtReload,
        /// Whether rules, and servers and databases that are asked, see topics with the `mountpoint` of the client's listener in front, as the
        /// broker calls them. Otherwise they see what the client wrote.
        include_mountpoint: bool = "false",
        /// What is remembered of what servers and databases have said.
        cache: AuthorizationCacheConfig,
        /// Where rules come from. They are asked in order, the first that fits decides.
        sources: Vec<AuthorizationSourceConfig>,
    }
}

section! {
    /// What a server or a database has said about a client holds for the same connection, action, topic and quality of service, so that it
    /// is not asked for each message. Rules that are with the broker need none of that.
    pub struct AuthorizationCacheConfig {
        /// Whether anything is remembered.
        enable: bool = "true" => AtReload,
        /// Answers about one client at the most. What it does beyond that is asked each time.
        max_size: u32 = "8192" => AtReload; in "1..8192",
        /// For how long they hold.
        ttl: Interval = "1m" => AtReload; in "1s..1d",
        /// Topic filters about which is asked each time: `"payments/#"`.
        excludes: List<String> = "" => AtReload,
    }
}

section! {
    /// One source of rules.
    pub struct AuthorizationSourceConfig {
        /// Whether its rules hold.
        enable: bool = "true" => AtReload,
        /// What it is: a file with rules; rules that come and go while the broker runs, with `skein rules add` and through the API
        /// (`built_in_database`); a server that is asked over HTTP about what they leave open; or a database or directory (`ldap`) with
        /// rules for each user.
        r#type: SourceType = "file" => AtReload,
        /// The file with the rules. `type = file` needs this or `rules`.
        path: String = "" => AtReload,
        /// The text of such a file, in place of `path`.
        rules: String = "" => AtReload,
        /// The server, for `type = http`.
        http: HttpConfig,
        /// The database, for `type = postgresql`, `mysql`, `mongodb` or `redis`.
        database: DatabaseConfig,
        /// The directory, for `type = ldap`.
        ldap: LdapConfig,
        /// How much it is asked.
        questions: QuestionsConfig,
    }
}

section! {
    /// Who may not connect.
    pub struct BannedConfig {
        /// A list of clients, users and networks. Empty: nobody is banned.
        file: String = "" => AtReload,
    }
}
