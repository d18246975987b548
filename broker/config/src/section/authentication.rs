//! `authentication`: how clients prove who they are.

use super::{DatabaseConfig, HashConfig, HttpConfig, LdapConfig, QuestionsConfig};
use crate::field::section;
use crate::value::{
    AnonymousClients, Interval, List, Mechanism, Network, Pairs, PasswordBackend, Secret, Silence,
    TokenPlace, UserIdType, Verdict,
};

section! {
    /// One way to prove who one is. The first that knows a client decides about it.
    pub struct AuthenticationConfig {
        /// Whether clients may use it.
        enable: bool = "true" => AtReload,
        /// What has to be true of a client, or it is passed on to the next: `"clientid ~ 'gw-.*' and peerhost in ('10.0.0.0/8')"`.
        /// There are `clientid`, `username`, `peerhost`, `listener`, `protocol`, `cert_common_name`, `cert_subject`, `cert_san`,
        /// `cert_fingerprint` and `client_attrs.<name>`. Empty: nothing.
        precondition: String = "" => AtReload,
        /// Listeners for whose clients it is there, such as `ssl:default`. They have no others then than those that name them. Empty: it is
        /// for all listeners that none names.
        listeners: List<String> = "" => AtReload,
        /// `password_based`: the client has a password that `backend` knows; `scram`: the same, and it never sends it, but proves that
        /// it knows it (MQTT 5.0; `backend` is `file`, `built_in_database` or `http`); `jwt`: the client brings a signed JSON Web Token; `cinfo`: it has to prove nothing, and `checks` decide by what
        /// is true of it.
        mechanism: Mechanism = "password_based" => AtReload,
        /// For `mechanism = cinfo`: what has to be true of a client, and what follows. The first check that matches decides; if none does, the
        /// next entry is asked.
        checks: Vec<CheckConfig>,
        /// Who knows passwords: a list of users in `file`; users that come and go while the broker runs, with `skein users add` and through
        /// the API (`built_in_database`); a server that is asked over HTTP; a database; or a directory (`ldap`).
        backend: PasswordBackend = "file" => AtReload,
        /// Users, one a line, as `skein users hash` writes them. Required for `backend = file`.
        file: String = "" => AtReload,
        /// Users who are in the built-in database from the first start on: a list as `skein users import` takes it. Nobody looks at it again
        /// once there are users, or have been.
        bootstrap_file: String = "" => AtReload,
        /// What users are known by, in `file` or in the built-in database.
        user_id_type: UserIdType = "username" => AtReload,
        /// Where the client puts its token. If that is the user name, the claim `sub` stands in its place from
        /// then on.
        from: TokenPlace = "password" => AtReload,
        /// Holds the secret, 32 bytes at the least, that signs tokens with HMAC. A `jwt` needs this, `public_key_file` or
        /// `endpoint`.
        secret_file: String = "" => AtReload,
        /// The HMAC secret itself, in place of `secret_file`.
        secret: Secret => AtReload,
        /// Whether the secret is written in base64.
        secret_base64_encoded: bool = "false" => AtReload,
        /// Holds the public key (PEM) of who signs tokens with RSA, ECDSA (P-256, P-384) or Ed25519.
        public_key_file: String = "" => AtReload,
        /// The public key (PEM) itself, in place of `public_key_file`.
        public_key: String = "" => AtReload,
        /// Where those who sign tokens publish their public keys (JWKS): `https://id.example.org/keys`. It is asked with what `http` says
        /// of headers and certificates.
        endpoint: String = "" => AtReload,
        /// How old these keys may become. They are fetched earlier if a token names one that is not among them.
        refresh_interval: Interval = "5m" => AtReload; in "10s..1d",
        /// What becomes of a client that brings no token: the next entry is asked (`ignore`), or it may not connect (`deny`).
        on_missing_jwt: Silence = "ignore" => AtReload,
        /// Claims that a token must have, and their values, in which `${clientid}` and `${username}` stand
        /// for the client's, and nothing else stands for anything: `{sub = "${username}", aud = mqtt}`. If a token's `aud` is a list, one
        /// member must match. Without `aud` here, tokens for any audience are accepted.
        verify_claims: Pairs = "" => AtReload,
        /// How far a token's `nbf` may be in the future, to allow for clock skew.
        nbf_leeway: Interval = "30s" => AtReload; in "0s..10m",
        /// The claim that holds rules for the client.
        acl_claim_name: String = "acl" => AtReload,
        /// Whether a client has to go when its token expires.
        disconnect_after_expire: bool = "true" => AtReload,
        /// The server, for `backend = http`.
        http: HttpConfig,
        /// The database, for `backend = postgresql`, `mysql`, `mongodb` or `redis`.
        database: DatabaseConfig,
        /// How it keeps passwords, or the built-in database does.
        password_hash_algorithm: HashConfig,
        /// The directory, for `backend = ldap`.
        ldap: LdapConfig,
        /// How much it is asked.
        questions: QuestionsConfig,
    }
}

section! {
    /// One check.
    pub struct CheckConfig {
        /// What has to be true, in the words of `precondition`: `"clientid ~ 'gw-.*' and cert_common_name == clientid"`. Required.
        is_match: String = "" => AtReload,
        /// What follows: the client may connect (`allow`), it may not (`deny`), or the next entry is asked (`ignore`).
        result: Verdict = "ignore" => AtReload,
    }
}

section! {
    /// What holds for all authentication.
    pub struct AuthenticationSettingsConfig {
        /// Whether clients may connect that bring neither user name nor password, or any client while
        /// `authentication` is empty: `true`, `false`, only those on the same machine (`loopback`), or
        /// `auto`: `loopback` while `authentication` is empty, then `false`.
        allow_anonymous: AnonymousClients = "auto" => AtReload,
        /// Threads that hash passwords; each takes one of them some 20 ms. As many check what takes less, such as tokens, and
        /// don't wait for those.
        threads: u8 = "1"; in "1..64",
        /// Time in which a client gets an answer; then it is told that the server is busy.
        timeout: Interval = "5s"; in "100ms..1m",
        /// What wrong passwords cost.
        wrong_passwords: WrongPasswordsConfig,
    }
}

section! {
    /// Who guesses at passwords has to wait. Counted for each user, and for each address, which may have 20 times as
    /// many. A user has a count of his own at an address from which he was let in before.
    pub struct WrongPasswordsConfig {
        /// Wrong passwords that cost nothing.
        free: u16 = "10"; in "0..1000",
        /// Time after the first further one in which no other is looked at: the client is refused with 0x9F, Connection
        /// rate exceeded. Doubled by each that follows. `0s`: passwords may be guessed as fast as they can be checked.
        delay: Interval = "1s"; in "0s..1h",
        /// The longest such time. One wrong password is forgiven in it.
        delay_max: Interval = "1m"; in "1s..1d",
        /// Addresses that many clients have in common, as those of proxies: nothing is counted for them, only for users.
        shared_networks: List<Network> = "127.0.0.0/8,::1",
    }
}
