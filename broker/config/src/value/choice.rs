//! Values chosen from a list of words.

use core::fmt;

use super::Value;
use crate::node::Scalar;

macro_rules! choice {
    ($(
        $(#[doc = $about:literal])*
        pub enum $name:ident {$( $(#[doc = $doc:literal])* $variant:ident = $word:literal, )*}
    )*) => {$(
        $(#[doc = $about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {$( $(#[doc = $doc])* $variant, )*}

        impl Value for $name {
            fn kind() -> String {
                [$(concat!("`", $word, "`")),*].join(", ").replacen("`", "one of `", 1)
            }

            fn parse(scalar: &Scalar) -> Option<Self> {
                match scalar.raw.as_str() {
                    $($word => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }

        impl core::str::FromStr for $name {
            type Err = String;

            /// Reads one of the words; the error names them all.
            fn from_str(text: &str) -> Result<Self, String> {
                let wanted = || format!("must be {}, not `{text}`", Self::kind());
                Self::parse(&Scalar::text(text)).ok_or_else(wanted)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$variant => $word,)*
                })
            }
        }
    )*};
}

// Declared below the macro, which it uses.
mod backend;
mod gateway;
mod node;

pub use backend::{HttpMethod, LdapMethod, RedisType};
pub use gateway::{CoapQos, NotifyType, UpdateCondition, ValidateAddress};
pub use node::{NodeIo, NodeRole};

choice! {
    /// Which clients need not say who they are.
    pub enum AnonymousClients {
        /// What is safe: see the key.
        Auto = "auto",
        /// None.
        No = "false",
        /// Those on the same machine.
        Loopback = "loopback",
        /// All.
        Yes = "true",
    }

    /// What happens to a client that tries what it may not.
    pub enum DenyAction {
        /// It is disconnected.
        Disconnect = "disconnect",
        /// It is told, as far as its version can be.
        Ignore = "ignore",
    }

    /// How passwords are kept.
    pub enum HashFunction {
        /// By Argon2id.
        Argon2id = "argon2id",
        /// As each hash says.
        Auto = "auto",
        /// By bcrypt.
        Bcrypt = "bcrypt",
        /// By MD5, which nobody should use.
        Md5 = "md5",
        /// By PBKDF2.
        Pbkdf2 = "pbkdf2",
        /// As they are, which nobody should do.
        Plain = "plain",
        /// By scrypt.
        Scrypt = "scrypt",
        /// By SHA-1, which nobody should use.
        Sha1 = "sha1",
        /// By SHA-256.
        Sha256 = "sha256",
        /// By SHA-512.
        Sha512 = "sha512",
        /// By SM3.
        Sm3 = "sm3",
    }

    /// What PBKDF2 does again and again.
    pub enum MacFunction {
        /// HMAC with SHA-1.
        Sha1 = "sha1",
        /// HMAC with SHA-256.
        Sha256 = "sha256",
        /// HMAC with SHA-384.
        Sha384 = "sha384",
        /// HMAC with SHA-512.
        Sha512 = "sha512",
    }

    /// How the keys in a PSK file are written.
    pub enum PskFormat {
        /// In hexadecimal.
        Hex = "hex",
        /// The characters are the key.
        Text = "text",
    }

    /// Where a salt stands.
    pub enum SaltPosition {
        /// There is none.
        Disable = "disable",
        /// Before the password.
        Prefix = "prefix",
        /// Behind it.
        Suffix = "suffix",
    }

    /// Who has to know a subscription before its client is told that it holds.
    pub enum SubscribeWait {
        /// All nodes of the cluster.
        Cluster = "cluster",
        /// The node that the client is connected to.
        Node = "node",
    }

    /// How clients prove who they are.
    pub enum Mechanism {
        /// By what is true of them.
        Cinfo = "cinfo",
        /// By a signed JSON Web Token.
        Jwt = "jwt",
        /// By a password.
        PasswordBased = "password_based",
        /// By a password that is not sent.
        Scram = "scram",
    }

    /// What follows if something is true of a client.
    pub enum Verdict {
        /// It may connect.
        Allow = "allow",
        /// It may not.
        Deny = "deny",
        /// The next entry is asked.
        Ignore = "ignore",
    }

    /// Who knows passwords.
    pub enum PasswordBackend {
        /// The broker, which is told while it runs.
        BuiltInDatabase = "built_in_database",
        /// A file with users.
        File = "file",
        /// A server.
        Http = "http",
        /// A directory.
        Ldap = "ldap",
        /// `MongoDB`.
        MongoDb = "mongodb",
        /// `MySQL` or `MariaDB`.
        MySql = "mysql",
        /// `PostgreSQL`.
        PostgreSql = "postgresql",
        /// Redis.
        Redis = "redis",
    }

    /// What a rule says.
    pub enum Permission {
        /// Yes.
        Allow = "allow",
        /// No.
        Deny = "deny",
    }

    /// What rules are read from.
    pub enum SourceType {
        /// Rules that come and go while the broker runs.
        BuiltInDatabase = "built_in_database",
        /// A file.
        File = "file",
        /// A server.
        Http = "http",
        /// A directory.
        Ldap = "ldap",
        /// `MongoDB`.
        MongoDb = "mongodb",
        /// `MySQL` or `MariaDB`.
        MySql = "mysql",
        /// `PostgreSQL`.
        PostgreSql = "postgresql",
        /// Redis.
        Redis = "redis",
    }

    /// How figures with labels are told to a `StatsD` server.
    pub enum StatsdForm {
        /// With tags, as Datadog's agent and others read them.
        Datadog = "datadog",
        /// With longer names, which every server reads.
        Plain = "plain",
    }

    /// What it means that somebody does not answer.
    pub enum Silence {
        /// No.
        Deny = "deny",
        /// Nothing.
        Ignore = "ignore",
    }

    /// Where a client puts its token.
    pub enum TokenPlace {
        /// Into the password.
        Password = "password",
        /// Into the user name.
        Username = "username",
    }

    /// What users are known by.
    pub enum UserIdType {
        /// The client id.
        ClientId = "clientid",
        /// The user name.
        Username = "username",
    }

    /// What of a client's certificate stands for a name.
    pub enum CertificateName {
        /// The first of the subject's alternative names: a host name, an address, a mail address or a URI.
        AlternativeName = "san",
        /// The common name.
        CommonName = "cn",
        /// Nothing.
        Disabled = "disabled",
        /// SHA-256 of the certificate, in hexadecimal.
        Fingerprint = "fingerprint",
        /// The whole subject.
        Subject = "dn",
    }

    /// What clients may rely on whose sessions outlive their connections.
    pub enum Durability {
        /// Sessions are not stored.
        Memory = "memory",
        /// They are stored, and nothing waits for that.
        Relaxed = "relaxed",
        /// Nothing is acknowledged before it is on the disk.
        Strict = "strict",
    }

    /// Which log records are written.
    pub enum LogLevel {
        /// None.
        Off = "off",
        /// Something of ours is broken.
        Error = "error",
        /// An operator should look this week.
        Warning = "warning",
        /// Listeners, configuration, start and stop.
        Info = "info",
        /// Connections.
        Debug = "debug",
        /// Packets.
        Trace = "trace",
    }

    /// How log records are written.
    pub enum LogFormat {
        /// One JSON object a line.
        Json = "json",
        /// For people.
        Text = "text",
    }

    /// A version of MQTT.
    pub enum MqttVersion {
        /// Level 3.
        V31 = "3.1",
        /// Level 4.
        V311 = "3.1.1",
        /// Level 5.
        V5 = "5.0",
    }

    /// What happens to a message that finds the session's queue full.
    pub enum QueueOverflow {
        /// It is dropped.
        DropNewest = "drop_newest",
        /// The oldest queued message makes room, QoS 0 first. QoS 0 never evicts QoS 1 or 2.
        DropOldest = "drop_oldest",
        /// The client is disconnected with 0x97, Quota exceeded, and its queue kept.
        Refuse = "refuse",
        /// QoS 1 and 2 publishes that match the session's subscriptions are refused with 0x97, Quota exceeded.
        RefusePublisher = "refuse_publisher",
    }

    /// What a client gets if several of its subscriptions match a message.
    pub enum Overlapping {
        /// One copy for each subscription.
        Each = "each",
        /// One copy with the identifiers of all matching subscriptions.
        One = "one",
    }

    /// What a rewrite rule applies to.
    pub enum RewriteAction {
        /// Publishes, subscribes and unsubscribes.
        All = "all",
        /// Publishes.
        Publish = "publish",
        /// Subscribes and unsubscribes.
        Subscribe = "subscribe",
    }

    /// How a shared subscription chooses the member that gets a message.
    pub enum SharedStrategy {
        /// By the publisher's client id.
        HashClientId = "hash_clientid",
        /// By the topic.
        HashTopic = "hash_topic",
        /// The member with the fewest unacknowledged messages.
        LeastInflight = "least_inflight",
        /// A member on the publisher's shard if there is one.
        Local = "local",
        /// By chance.
        Random = "random",
        /// In turns.
        RoundRobin = "round_robin",
        /// The same member until it goes.
        Sticky = "sticky",
    }

    /// Which time counts of a message for a slow subscriber.
    pub enum SlowTime {
        /// Until it was sent.
        Internal = "internal",
        /// From then on.
        Response = "response",
        /// Both.
        Whole = "whole",
    }

    /// How clients come back without a whole handshake.
    pub enum TicketKeys {
        /// They don't.
        Disabled = "disabled",
        /// With tickets that other machines with the same file take, too.
        KeyFile = "key_file",
        /// With tickets of this process.
        OwnKeys = "own_keys",
    }

    /// A version of TLS.
    pub enum TlsVersion {
        /// RFC 5246.
        Tls12 = "tlsv1.2",
        /// RFC 8446.
        Tls13 = "tlsv1.3",
    }

    /// Whether clients' certificates are looked at.
    pub enum Verify {
        /// No.
        None = "verify_none",
        /// Yes.
        Peer = "verify_peer",
    }

    /// What becomes of a listener's clients when it stops while the broker runs.
    pub enum WhenStopped {
        /// They are told to go.
        Disconnect = "disconnect",
        /// They stay.
        Keep = "keep",
    }
}
