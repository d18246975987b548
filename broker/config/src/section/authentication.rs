//! `authentication`: the authenticator chain.

use super::{BackendRequestsConfig, DatabaseConfig, HashConfig, HttpConfig, LdapConfig};
use crate::field::section;
use crate::value::{
    AnonymousClients, Auto, Interval, List, Mechanism, Network, OnMissing, Pairs, PasswordBackend,
    Secret, TokenField, UserIdType, Verdict,
};

section! {
    /// One authenticator. The first that recognizes a client decides.
    pub struct AuthenticationConfig {
        /// Enable this authenticator.
        enable: bool = "true",
        /// Condition that a client must meet for this authenticator to apply; other clients go to the next one. Example: `"clientid ~
        /// 'gw-.*' and peerhost in ('10.0.0.0/8')"`. Variables: `clientid`, `username`, `peerhost`, `listener`, `protocol`,
        /// `cert_common_name`, `cert_subject`, `cert_san`, `cert_fingerprint` and `client_attrs.<name>`. Empty: no condition.
        precondition: String = "",
        /// Listeners that use this authenticator, such as `ssl:default`. A listener that is named here uses only the authenticators that
        /// name it. Empty: all listeners that no authenticator names.
        listeners: List<String> = "",
        /// Authentication mechanism. `password_based`: a password, checked against `backend`. `scram`: SCRAM challenge-response (MQTT 5.0;
        /// `backend` must be `file`, `built_in_database` or `http`). `jwt`: a signed JSON Web Token. `cinfo`: no credentials; `checks`
        /// decide from client information.
        mechanism: Mechanism = "password_based",
        /// Checks for `mechanism = cinfo`. The first matching check decides; if none matches, the next authenticator is tried.
        checks: Vec<CheckConfig>,
        /// Where credentials are looked up: a user `file`, the `built_in_database` (managed with `skein users` and the API), an `http`
        /// service, a database, or an `ldap` directory.
        backend: PasswordBackend = "file",
        /// User file with one user per line, as printed by `skein users hash`. Required for `backend = file`.
        file: String = "",
        /// File of users to load into the built-in database at the first start, in a format that `skein users import` accepts. Ignored once
        /// the database has, or has had, users.
        bootstrap_file: String = "",
        /// Whether users in `file` or the built-in database are identified by user name or client ID.
        user_id_type: UserIdType = "username",
        /// CONNECT field that carries the JWT. With `username`, the claim `sub` becomes the client's user name.
        from: TokenField = "password",
        /// File with the HMAC secret that verifies tokens, at least 32 bytes. `mechanism = jwt` requires this, `public_key_file` or
        /// `endpoint`.
        secret_file: String = "",
        /// The HMAC secret itself, in place of `secret_file`.
        secret: Secret,
        /// Whether the secret is base64-encoded.
        secret_base64_encoded: bool = "false",
        /// Accept an HMAC secret shorter than 32 bytes. An attacker with one token can search for a short secret offline, and then forge tokens.
        allow_short_secret: bool = "false",
        /// Public key (PEM) that verifies tokens: RSA, ECDSA (P-256, P-384) or Ed25519.
        public_key_file: String = "",
        /// The public key (PEM) itself, in place of `public_key_file`.
        public_key: String = "",
        /// JWKS URL, such as `https://id.example.org/keys`. Requests use the headers and certificates of `http`.
        endpoint: String = "",
        /// JWKS refresh interval. A token with an unknown key ID triggers an earlier refresh.
        refresh_interval: Interval = "5m"; in "10s..1d",
        /// What to do with a client that sends no token: try the next authenticator (`ignore`), or refuse it (`deny`).
        on_missing_jwt: OnMissing = "ignore",
        /// Required claims and their values, such as `{sub = "${username}", aud = mqtt}`. The only placeholders are `${clientid}` and
        /// `${username}`. If a token's `aud` is a list, one member must match. Without `aud` here, a token that has one is refused.
        verify_claims: Pairs = "",
        /// Claims that must have a value or, as lists, contain it, such as `{"realm_access.roles" = operator}`. Names are paths, as in
        /// `jwt_values`. Values have no placeholders.
        claims_contain: Pairs = "",
        /// How far a token's `nbf` may be in the future, to allow for clock skew.
        nbf_leeway: Interval = "30s"; in "0s..10m",
        /// Name of the claim that contains the client's ACL rules.
        acl_claim_name: String = "acl",
        /// If that claim lists topics in `pub`, `sub` and `all`, deny all other topics, as EMQX does. Otherwise the ACL sources decide about them.
        deny_unlisted_topics: bool = "false",
        /// Let an attribute in the `client_attrs` of a token or an HTTP response be a whole mount point. It may then have several levels,
        /// or be empty, which gives access to all topics. Otherwise an empty attribute refuses the client.
        allow_mountpoint_attrs: bool = "false",
        /// Disconnect a client when its token expires.
        disconnect_after_expire: bool = "true",
        /// The server, for `backend = http`.
        http: HttpConfig,
        /// The database, for `backend = postgresql`, `mysql`, `mongodb` or `redis`.
        database: DatabaseConfig,
        /// The password hash format of the backend.
        password_hash_algorithm: HashConfig,
        /// The directory, for `backend = ldap`.
        ldap: LdapConfig,
        /// Timeout, connection pool and cache of the backend.
        questions: BackendRequestsConfig,
    }
}

section! {
    /// One check of the `cinfo` mechanism.
    pub struct CheckConfig {
        /// Condition in the syntax of `precondition`, such as `"clientid ~ 'gw-.*' and cert_common_name == clientid"`. Required.
        is_match: String = "",
        /// Result if the condition matches: accept the client (`allow`), refuse it (`deny`), or try the next authenticator (`ignore`).
        result: Verdict = "ignore",
    }
}

section! {
    /// Settings shared by all authenticators.
    pub struct AuthenticationSettingsConfig {
        /// Allow anonymous clients: those with neither user name nor password, and all clients while `authentication` is empty. `loopback`
        /// allows only local clients. `auto`: `loopback` while `authentication` is empty, otherwise `false`.
        allow_anonymous: AnonymousClients = "auto",
        /// Number of password hashing threads; each checks about 20 Argon2id passwords per second. A second pool of the same size runs
        /// fast checks, such as JWT verification. `auto`: one hashing thread per CPU, within the CPU quota and memory limit, and one
        /// thread for fast checks.
        threads: Auto<u8> = "auto"; in "1..64",
        /// Cache verified passwords in memory as keyed digests, so that further logins need no slow hash. A password change takes
        /// effect immediately either way.
        password_cache: bool = "true",
        /// Authentication timeout. When it expires, the client is refused with 0x89, Server busy.
        timeout: Interval = "10s"; in "100ms..1m",
        /// Apply changes to the files of authenticators, ACL sources, bans and API keys without a reload. Otherwise a change raises the
        /// alarm `file_changed`.
        watch_files: bool = "false",
        /// Brute-force protection.
        wrong_passwords: WrongPasswordsConfig,
    }
}

section! {
    /// Backoff after failed logins, per user and per address.
    pub struct WrongPasswordsConfig {
        /// Brute-force protection: failed logins per user before backoff starts. An address is allowed 20 times as many. A user has a
        /// separate count for an address from which it has logged in before.
        free: u16 = "10"; in "0..1000",
        /// Initial backoff, doubled by each further failure. Attempts during the backoff are refused with 0x9F, Connection rate exceeded,
        /// without a password check. `0s` disables brute-force protection.
        delay: Interval = "1s"; in "0s..1h",
        /// Maximum backoff. The failure count also drops by one per this interval.
        delay_max: Interval = "1m"; in "1s..1d",
        /// Addresses or networks that many clients share, such as proxies and NAT gateways. Failures from them are counted per user only.
        shared_networks: List<Network> = "127.0.0.0/8,::1",
    }
}
