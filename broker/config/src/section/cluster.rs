//! `cluster`: several machines as one broker.

use crate::field::section;
use crate::value::{ByteCount, HostPort, Interval, List};

section! {
    /// Several machines as one broker.
    pub struct ClusterConfig {
        /// File with the cluster key, identical on all nodes; create it with `skein cluster keygen`. Empty: the broker is standalone, and
        /// the other keys of this section are ignored.
        key_file: String = "",
        /// Cluster name. Nodes with another cluster name are ignored, even if they have the same key.
        name: String = "skein",
        /// Listen address for cluster traffic; the port is used for both UDP and TCP. A host name is resolved at startup.
        bind: HostPort = "127.0.0.1:7946",
        /// Address or host name, with an optional port, at which other nodes reach this one; resolved at startup. Empty: `bind`, which then
        /// must not be `0.0.0.0`.
        advertise: String = "",
        /// Seed nodes for discovery, such as `["10.0.0.1:7946", "skein.example.org:7946"]`. The list may include this node and nodes that
        /// are down. A name may resolve to several addresses.
        seeds: List<String> = "" => AtReload,
        /// DNS SRV records for node discovery, such as `_skein._tcp.example.org`. They are resolved every 30 seconds, like the names in
        /// `seeds`.
        seeds_srv: List<String> = "" => AtReload,
        /// File of seed nodes: one host name or address with its port per line; `#` starts a comment. Reloaded when it changes. While it is
        /// missing or invalid, its last valid content applies.
        seeds_file: String = "" => AtReload,
        /// How long a node with seeds waits at its first start for the cluster's settings, users, ACL rules and bans. Meanwhile it is
        /// not ready and refuses clients. The first node of a new cluster waits the full time. `0s`: serve at once.
        join_wait: Interval = "10s"; in "0s..1h",
        /// Compress traffic to other nodes with LZ4, which saves bandwidth and costs CPU time on both ends. Nodes may differ in this
        /// setting.
        compress: bool = "false",
        /// How long a connecting client waits for its session on an unreachable node. It then gets a new session, and the old session's
        /// messages when that node returns.
        session_wait: Interval = "5s"; in "3s..10m",
        /// Maximum bytes of QoS 1 and 2 messages spooled on this node's disk for unreachable nodes. Beyond that, publishers to such a node
        /// are paused until it returns or is removed from the cluster.
        max_kept_bytes: ByteCount = "1GB"; in "1MB..1024GB",
        /// Server Reference sent to MQTT 5.0 clients when this node is drained (`skein cluster evacuate`), such as
        /// `north-2.example.org:8883`. Separate several with spaces. Empty: none is sent.
        server_reference: String = "",
        /// TLS between nodes.
        tls: ClusterTlsConfig,
    }
}

section! {
    /// With a certificate this node speaks TLS 1.3 with others, and both ends show theirs. Datagrams stay sealed with the
    /// cluster's key, which every node needs all the same. Files are PEM, and read again when they change, for new connections.
    pub struct ClusterTlsConfig {
        /// This node's certificate (PEM), followed by its intermediate CAs. Enables mutual TLS 1.3 between nodes, in addition to the
        /// cluster key. It must be valid for server authentication; its names are not checked.
        certfile: String = "" => AtReload,
        /// Private key (PEM) of the certificate, unencrypted.
        keyfile: String = "" => AtReload,
        /// CA bundle (PEM) used to verify other nodes.
        cacertfile: String = "" => AtReload,
        /// Certificate revocation lists (CRLs) of all CAs. If any is set, a node whose certificate no CRL covers is refused.
        crlfiles: List<String> = "" => AtReload,
        /// Require TLS on all links between nodes. Set it to `false` while you enable TLS on a running cluster: links to nodes without a
        /// valid certificate are then encrypted with the cluster key.
        required: bool = "true" => AtReload,
    }
}
