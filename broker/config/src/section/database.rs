//! Database backends for authentication and authorization.

use crate::field::section;
use crate::value::{Filter, HashFunction, MacFunction, RedisType, SaltPosition, Secret};

section! {
    /// A database: `PostgreSQL`, `MySQL`, `MariaDB`, `MongoDB` or Redis.
    pub struct DatabaseConfig {
        /// Host name or address, with an optional port: `"db.example.org:5433"`, `"[::1]:6379"`. For a `MongoDB` replica set, Redis Sentinel
        /// or Redis Cluster, a comma-separated list: `"db1.example.org,db2.example.org:27018"`.
        server: String = "127.0.0.1",
        /// Database name; for Redis, the database number. Empty: the server's default, or `mqtt` for `MongoDB`.
        name: String = "",
        /// User name for the database.
        username: String = "",
        /// File with the database password. Empty: no password.
        password_file: String = "",
        /// The password itself, in place of `password_file`.
        password: Secret,
        /// For `MongoDB`: the authentication database.
        auth_source: String = "admin",
        /// For Redis: whether `server` names one server, sentinels, or nodes of a cluster.
        redis_type: RedisType = "single",
        /// Name of the master that the sentinels monitor. Required with `redis_type = sentinel`.
        sentinel: String = "",
        /// User name for the sentinels. Empty: their default user.
        sentinel_username: String = "",
        /// File with the password for the sentinels. Empty: they need none.
        sentinel_password_file: String = "",
        /// The password itself, in place of `sentinel_password_file`.
        sentinel_password: Secret,
        /// SQL query or Redis command. The placeholders `${username}`, `${clientid}` and `${peerhost}` are passed as parameters, which
        /// prevents injection. Empty: a default query on `mqtt_user` for users, or on `mqtt_acl` for ACL rules.
        query: String = "",
        /// For `MongoDB`: the collection to query. Empty: `mqtt_user` for users, `mqtt_acl` for ACL rules.
        collection: String = "",
        /// For `MongoDB`: the query filter. Placeholders such as `${username}` may occur in values, and are always substituted as strings.
        filter: Filter = r#"{"username":"${username}"}"#,
        /// Connect with TLS. Unless this is set, `cacertfile` or `certfile` turns it on.
        ssl: bool = "false",
        /// CA bundle (PEM) used to verify the server. Empty: the system's CAs. `MongoDB` trusts the system's CAs in addition.
        cacertfile: String = "",
        /// Whether the server's certificate must name the host in `server`. Only `MySQL` supports `false`, which checks just that
        /// `cacertfile` signed the certificate, like `VERIFY_CA`.
        verify_hostname: bool = "true",
        /// Client certificate (PEM) for mutual TLS. Empty: none.
        certfile: String = "",
        /// Private key (PEM) of the client certificate. Required with `certfile`.
        keyfile: String = "",
    }
}

section! {
    /// The format of password hashes that do not name their algorithm. The built-in database also
    /// uses it for new passwords.
    pub struct HashConfig {
        /// Password hash algorithm, for stored hashes that do not name their own, as `argon2id`, `bcrypt` and `scrypt` hashes do. Digests
        /// are hexadecimal. The built-in database also uses it for new passwords. `auto`: detect it from each hash; the built-in database
        /// then uses Argon2id for new passwords (SCRAM-SHA-256 if an authenticator has `mechanism = scram`), and assumes SHA-256 for
        /// imported bare digests. Logins per second and core: about 20 with Argon2id, 8 with bcrypt, 4 with scrypt,
        /// 130 with PBKDF2, and several thousand with a digest such as SHA-256, which is safe only for random secrets.
        name: HashFunction = "auto",
        /// HMAC hash function for PBKDF2.
        mac_fun: MacFunction = "sha256",
        /// Iteration count for PBKDF2, and for SCRAM if the HTTP backend returns none.
        iterations: u32 = "4096"; in "1..10000000",
        /// Cost factor of `bcrypt` for new passwords. Each increment doubles the time of a check; 10 takes about 50 ms.
        salt_rounds: u8 = "10"; in "4..16",
        /// Position of the salt relative to the password. Not used by `pbkdf2`.
        salt_position: SaltPosition = "prefix",
        /// Length of the SCRAM salts that the HTTP backend returns. Unknown users get a fake salt of this length.
        salt_bytes: u8 = "16"; in "1..255",
    }
}
