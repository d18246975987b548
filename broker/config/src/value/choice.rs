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
    /// The minimum severity of the alarms that a webhook gets.
    pub enum AlarmSeverity {
        /// All alarms.
        Warning = "warning",
        /// Only critical alarms.
        Critical = "critical",
    }

    /// The message format of an alarm webhook.
    pub enum WebhookPreset {
        /// JSON with all fields of the alarms.
        Generic = "generic",
        /// An incoming webhook of Slack.
        Slack = "slack",
        /// A workflow of Microsoft Teams.
        Teams = "teams",
        /// A custom bot of `DingTalk`.
        Dingtalk = "dingtalk",
        /// A custom bot of Feishu or Lark.
        Feishu = "feishu",
        /// A group bot of `WeCom`.
        Wecom = "wecom",
    }

    /// Where anonymous clients are accepted from.
    pub enum AnonymousClients {
        /// Loopback only, unless an authenticator is configured.
        Auto = "auto",
        /// Nowhere.
        No = "false",
        /// Loopback addresses.
        Loopback = "loopback",
        /// Anywhere.
        Yes = "true",
    }

    /// The response to an unauthorized operation.
    pub enum DenyAction {
        /// Disconnect the client.
        Disconnect = "disconnect",
        /// Refuse only the operation.
        Ignore = "ignore",
    }

    /// Which denied subscriptions are granted and filtered at delivery.
    pub enum FilterSubscriptions {
        /// All.
        All = "all",
        /// Those that are allowed but for rules that deny some of their topics.
        Exceptions = "exceptions",
        /// None.
        Never = "never",
    }

    /// A password hash algorithm.
    pub enum HashFunction {
        /// Argon2id.
        Argon2id = "argon2id",
        /// Detected from each hash.
        Auto = "auto",
        /// bcrypt.
        Bcrypt = "bcrypt",
        /// MD5 (insecure).
        Md5 = "md5",
        /// PBKDF2.
        Pbkdf2 = "pbkdf2",
        /// Plain text (insecure).
        Plain = "plain",
        /// scrypt.
        Scrypt = "scrypt",
        /// SHA-1 (insecure).
        Sha1 = "sha1",
        /// SHA-256.
        Sha256 = "sha256",
        /// SHA-512.
        Sha512 = "sha512",
        /// SM3.
        Sm3 = "sm3",
    }

    /// The HMAC hash function for PBKDF2.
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

    /// The position of the salt.
    pub enum SaltPosition {
        /// No salt.
        Disable = "disable",
        /// Before the password.
        Prefix = "prefix",
        /// After the password.
        Suffix = "suffix",
    }

    /// The nodes that must have a subscription before SUBACK is sent.
    pub enum SubscribeWait {
        /// All nodes of the cluster.
        Cluster = "cluster",
        /// The node that the client is connected to.
        Node = "node",
    }

    /// An authentication mechanism.
    pub enum Mechanism {
        /// Checks on client information.
        Cinfo = "cinfo",
        /// JSON Web Token.
        Jwt = "jwt",
        /// Password.
        PasswordBased = "password_based",
        /// SCRAM.
        Scram = "scram",
    }

    /// The result of a matching client check.
    pub enum Verdict {
        /// Accept the client.
        Allow = "allow",
        /// Refuse the client.
        Deny = "deny",
        /// Continue with the next entry.
        Ignore = "ignore",
    }

    /// The source of users and passwords.
    pub enum PasswordBackend {
        /// The built-in database.
        BuiltInDatabase = "built_in_database",
        /// A file with users.
        File = "file",
        /// An HTTP server.
        Http = "http",
        /// An LDAP server.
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

    /// The effect of an ACL rule.
    pub enum Permission {
        /// Allow.
        Allow = "allow",
        /// Deny, unless there is no ACL.
        Auto = "auto",
        /// Deny.
        Deny = "deny",
    }

    /// The type of an ACL source.
    pub enum SourceType {
        /// The built-in database.
        BuiltInDatabase = "built_in_database",
        /// A file.
        File = "file",
        /// An HTTP server.
        Http = "http",
        /// An LDAP server.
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

    /// The encoding of metric labels for `StatsD`.
    pub enum StatsdFormat {
        /// Datadog tags.
        Datadog = "datadog",
        /// Part of the metric name.
        Plain = "plain",
    }

    /// The result when a backend's response or a token is missing.
    pub enum OnMissing {
        /// Deny the request.
        Deny = "deny",
        /// Continue with the next entry.
        Ignore = "ignore",
    }

    /// The CONNECT field that carries the token.
    pub enum TokenField {
        /// The password.
        Password = "password",
        /// The user name.
        Username = "username",
    }

    /// The field that identifies a user.
    pub enum UserIdType {
        /// The client id.
        ClientId = "clientid",
        /// The user name.
        Username = "username",
    }

    /// The field of a client certificate that is used as a name.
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

    /// The durability of persistent sessions.
    pub enum Durability {
        /// Sessions are not stored.
        Memory = "memory",
        /// Acknowledgements do not wait for the disk.
        Relaxed = "relaxed",
        /// Nothing is acknowledged before it is on the disk.
        Strict = "strict",
    }

    /// A log level.
    pub enum LogLevel {
        /// No logging.
        Off = "off",
        /// Failures of the broker.
        Error = "error",
        /// Conditions that need an operator's attention.
        Warning = "warning",
        /// Listeners, configuration, start and stop.
        Info = "info",
        /// Connections.
        Debug = "debug",
        /// Packets.
        Trace = "trace",
    }

    /// A log format.
    pub enum LogFormat {
        /// One JSON object per line.
        Json = "json",
        /// Plain text.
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

    /// What happens when a declared queue reaches a limit.
    pub enum DeclaredOverflow {
        /// Its oldest messages are deleted.
        DropOldest = "drop_oldest",
        /// QoS 1 and 2 publishes that match its filter are refused with 0x97, Quota exceeded.
        RefusePublisher = "refuse_publisher",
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
        /// Random.
        Random = "random",
        /// Round robin.
        RoundRobin = "round_robin",
        /// The same member until it leaves.
        Sticky = "sticky",
    }

    /// The latency by which slow subscribers are ranked.
    pub enum SlowTime {
        /// From arrival until sending.
        Internal = "internal",
        /// From sending until the acknowledgement.
        Response = "response",
        /// The sum of both.
        Whole = "whole",
    }

    /// The keys for TLS session resumption.
    pub enum TicketKeys {
        /// No resumption.
        Disabled = "disabled",
        /// Keys from a file, which nodes can share.
        KeyFile = "key_file",
        /// Keys generated by this process.
        OwnKeys = "own_keys",
        /// Generated keys that the nodes of a cluster share, and that survive a restart.
        Shared = "shared",
    }

    /// A congestion control algorithm of QUIC.
    pub enum CongestionControl {
        /// Chosen by the round-trip time.
        Auto = "auto",
        /// BBR version 1.
        Bbr = "bbr",
        /// RFC 8312.
        Cubic = "cubic",
        /// RFC 9002.
        NewReno = "new_reno",
    }

    /// A version of TLS.
    pub enum TlsVersion {
        /// RFC 5246.
        Tls12 = "tlsv1.2",
        /// RFC 8446.
        Tls13 = "tlsv1.3",
    }

    /// Client certificate verification.
    pub enum Verify {
        /// Disabled.
        None = "verify_none",
        /// Enabled.
        Peer = "verify_peer",
    }

    /// What happens to the clients of a listener that is stopped.
    pub enum WhenStopped {
        /// They are disconnected.
        Disconnect = "disconnect",
        /// They stay connected.
        Keep = "keep",
    }
}
