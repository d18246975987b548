//! `authorization`: ACL sources and policy.

use super::{BackendRequestsConfig, DatabaseConfig, HttpConfig, LdapConfig};
use crate::field::section;
use crate::value::{DenyAction, FilterSubscriptions, Interval, List, Permission, SourceType};

section! {
    /// Publish and subscribe permissions. Without `sources` and `no_match`, everything is allowed.
    pub struct AuthorizationConfig {
        /// Decision when no ACL rule matches. `auto` denies, but allows while `sources` is empty and the client has no rules of its own.
        no_match: Permission = "auto",
        /// What to do when a publish or subscribe is denied: refuse only that operation (`ignore`), or `disconnect` the client.
        deny_action: DenyAction = "ignore",
        /// Which denied subscriptions are granted, and receive only the permitted messages: those that are allowed but for
        /// `exceptions` among their topics, or `all`. Shared subscriptions are always refused.
        filter_subscriptions: FilterSubscriptions = "never",
        /// Include the listener's `mountpoint` in the topics that ACL rules and backends see. Otherwise they see topics as the client sent
        /// them.
        include_mountpoint: bool = "false",
        /// The cache of backend decisions.
        cache: AuthorizationCacheConfig,
        /// ACL sources, checked in order. The first match decides.
        sources: Vec<AuthorizationSourceConfig>,
    }
}

section! {
    /// Caches backend decisions per connection, action, topic and QoS.
    pub struct AuthorizationCacheConfig {
        /// Cache the decisions of authorization backends per connection, action, topic and QoS. Local ACL rules need no cache.
        enable: bool = "true",
        /// Maximum number of cached decisions per client. Beyond that, the backend is queried each time.
        max_size: u32 = "8192"; in "1..8192",
        /// Time to live of a cached decision.
        ttl: Interval = "1m"; in "1s..1d",
        /// Topic filters whose decisions are never cached, such as `"payments/#"`.
        excludes: List<String> = "",
    }
}

section! {
    /// One source of rules.
    pub struct AuthorizationSourceConfig {
        /// Enable this ACL source.
        enable: bool = "true",
        /// Type of the ACL source: an ACL `file`, the `built_in_database` (managed with `skein acl` and the API), an `http` service, a
        /// database, or an `ldap` directory.
        r#type: SourceType = "file",
        /// Path of the ACL file. `type = file` requires this or `rules`.
        path: String = "",
        /// Content of an ACL file, in place of `path`.
        rules: String = "",
        /// The server, for `type = http`.
        http: HttpConfig,
        /// The database, for `type = postgresql`, `mysql`, `mongodb` or `redis`.
        database: DatabaseConfig,
        /// The directory, for `type = ldap`.
        ldap: LdapConfig,
        /// Timeout, connection pool and cache of the backend.
        questions: BackendRequestsConfig,
    }
}

section! {
    /// The ban file.
    pub struct BannedConfig {
        /// File of banned clients, users and networks. Empty: none.
        file: String = "",
    }
}
