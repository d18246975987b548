//! Databases that know clients.

use crate::field::section;
use crate::value::{Filter, HashFunction, MacFunction, RedisType, SaltPosition, Secret};

section! {
    /// A database: `PostgreSQL`, `MySQL`, `MariaDB`, `MongoDB` or Redis.
    pub struct DatabaseConfig {
        /// Host name or address, with an optional port: `"db.example.org:5433"`, `"[::1]:6379"`. For a `MongoDB` replica set, Redis Sentinel
        /// or Redis Cluster, a comma-separated list: `"db1.example.org,db2.example.org:27018"`.
        server: String = "127.0.0.1" => AtReload,
        /// The database there; for Redis its number. Empty: that which the server takes then; for `MongoDB` `mqtt`.
        name: String = "" => AtReload,
        /// As whom to log in.
        username: String = "" => AtReload,
        /// Holds the password for that. Empty: there is none.
        password_file: String = "" => AtReload,
        /// The password itself, in place of `password_file`.
        password: Secret => AtReload,
        /// For `MongoDB`: the database that knows this user.
        auth_source: String = "admin" => AtReload,
        /// For Redis: whether `server` names one server, sentinels, or nodes of a cluster.
        redis_type: RedisType = "single" => AtReload,
        /// Name of the master that the sentinels monitor. Required with `redis_type = sentinel`.
        sentinel: String = "" => AtReload,
        /// User name for the sentinels. Empty: their default user.
        sentinel_username: String = "" => AtReload,
        /// File with the password for the sentinels. Empty: they need none.
        sentinel_password_file: String = "" => AtReload,
        /// The password itself, in place of `sentinel_password_file`.
        sentinel_password: Secret => AtReload,
        /// What it is asked, in SQL or as a command of Redis. `${username}`, `${clientid}` and `${peerhost}` stand for the client's, as
        /// values that can't be anything else. Empty: for a user in `mqtt_user`, and for rules in `mqtt_acl`.
        query: String = "" => AtReload,
        /// For `MongoDB`: where users or rules are. Empty: users in `mqtt_user`, rules in `mqtt_acl`.
        collection: String = "" => AtReload,
        /// For `MongoDB`: which documents are about the client. `${username}` and the others stand in values and can't be anything else than
        /// texts there.
        filter: Filter = r#"{"username":"${username}"}"# => AtReload,
        /// Whether to speak TLS with it.
        ssl: bool = "false" => AtReload,
        /// CA bundle (PEM) used to verify the server. Empty: the system's CAs. `MongoDB` trusts the system's CAs in addition.
        cacertfile: String = "" => AtReload,
        /// Whether the server's certificate must name the host in `server`. Only `MySQL` supports `false`, which checks just that
        /// `cacertfile` signed the certificate, like `VERIFY_CA`.
        verify_hostname: bool = "true" => AtReload,
        /// The broker's certificate (PEM), for databases that want to know who asks. Empty: it has none.
        certfile: String = "" => AtReload,
        /// Its private key (PEM). Required with `certfile`.
        keyfile: String = "" => AtReload,
    }
}

section! {
    /// How a database or a server keeps passwords whose hashes don't say so themselves, as `$argon2id$...` and `$2b$...` do. The built-in database
    /// takes such hashes from other brokers, and keeps new passwords in the same way.
    pub struct HashConfig {
        /// The function. Digests are in hexadecimal. `auto`: each hash says it. For the built-in database that is Argon2id for new
        /// passwords, or SCRAM-SHA-256 if an entry has `mechanism = scram`, and SHA-256 for hashes of other brokers that say nothing.
        /// Hashes of `argon2id`, `bcrypt` and `scrypt` always say it: with these, new passwords are kept so.
        name: HashFunction = "auto" => AtReload,
        /// What `pbkdf2` did again and again.
        mac_fun: MacFunction = "sha256" => AtReload,
        /// How often. The same for SCRAM with a server that does not say.
        iterations: u32 = "4096" => AtReload; in "1..10000000",
        /// For `bcrypt`: how slow a new password is to compare; each one more doubles it. With 10 it takes some 50 ms.
        salt_rounds: u8 = "10" => AtReload; in "4..16",
        /// Where the salt stood when the password was hashed; `pbkdf2` has a place of its own for it.
        salt_position: SaltPosition = "prefix" => AtReload,
        /// Length of the salts that a server tells for SCRAM. Clients are told such ones of users whom it does not know, too.
        salt_bytes: u8 = "16" => AtReload; in "1..255",
    }
}
