//! `cluster`: membership and replication.

use crate::field::section;
use crate::value::{Auto, ByteCount, HostPort, Interval, Limit, List};

section! {
    /// Cluster membership and replication.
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
        seeds: List<String> = "",
        /// DNS SRV records for node discovery, such as `_skein._tcp.example.org`. They are resolved every 30 seconds, like the names in
        /// `seeds`.
        seeds_srv: List<String> = "",
        /// File of seed nodes: one host name or address with its port per line; `#` starts a comment. Reloaded when it changes. While it is
        /// missing or invalid, its last valid content applies.
        seeds_file: String = "",
        /// How long empty nodes wait for an existing cluster before they found one. They also wait until every seed has answered that it
        /// is empty too. Until then they are not ready, and refuse clients. `0s`: found a cluster and serve at once.
        join_wait: Interval = "10s"; in "0s..1h",
        /// Compress traffic to other nodes with LZ4, which saves bandwidth and costs CPU time on both ends. Nodes may differ in this
        /// setting.
        compress: bool = "false",
        /// Number of partitions over which sessions are spread; fixed when the cluster is created. A number must be equal on all nodes.
        /// `auto`: what the cluster has, and for a new one at least eight per shard, from 256 to 4096.
        partitions: Auto<u16> = "auto"; in "1..4096",
        /// Copies of each partition, at most one per core node; fixed when the cluster is created. Below 3, losing a node stops
        /// acknowledgements or loses data.
        replicas: u8 = "3"; in "1..7",
        /// How long a node may be silent before other nodes take over its partitions. A follower that lags this long is no longer in sync.
        failover_timeout: Interval = "3s"; in "1s..10m",
        /// How long a minority of the core nodes waits before it runs `skein cluster recover` by itself. With a finite value, both
        /// sides of a network partition continue. `auto`: `infinity`, but 30 seconds if the other of two core nodes has announced its shutdown.
        recover_after: Auto<Limit<Interval>> = "auto",
        /// The highest feature level that this node offers. Set it to the cluster's present level before an upgrade to keep a rollback
        /// possible. `auto`: the highest that this version supports.
        max_feature_level: Auto<u16> = "auto"; in "4..65535",
        /// How long a connecting client, a command to a sleeping device or a session import waits for the leader of its partition. A
        /// persistent client is then refused with 0x88, and a clean one is admitted.
        session_wait: Interval = "5s"; in "3s..10m",
        /// How long the will of a persistent client waits when the cluster itself ends its connection: by a move, a failover or a stop.
        /// The will is dropped if the client returns in that time. `0s`: it is published at once.
        will_grace: Interval = "30s"; in "0s..1h",
        /// Maximum bytes of the replication log that this node keeps for absent followers. A follower that is further behind gets a snapshot.
        max_kept_bytes: ByteCount = "1GB"; in "1MB..1024GB",
        /// Server Reference sent to MQTT 5.0 clients when this node is drained (`skein cluster evacuate`), such as
        /// `north-2.example.org:8883`. Separate several with spaces. Empty: none is sent.
        server_reference: String = "",
        /// TLS between nodes.
        tls: ClusterTlsConfig,
    }
}

section! {
    /// Mutual TLS 1.3 between nodes. Datagrams are still encrypted with the cluster key.
    pub struct ClusterTlsConfig {
        /// This node's certificate (PEM), followed by its intermediate CAs. Enables mutual TLS 1.3 between nodes, in addition to the
        /// cluster key. It must be valid for server authentication; its names are not checked.
        certfile: String = "",
        /// Private key (PEM) of the certificate, unencrypted.
        keyfile: String = "",
        /// CA bundle (PEM) used to verify other nodes.
        cacertfile: String = "",
        /// Certificate revocation lists (CRLs) of all CAs. If any is set, a node whose certificate no CRL covers is refused.
        crlfiles: List<String> = "",
        /// Require TLS on all links between nodes. Set it to `false` while you enable TLS on a running cluster: links to nodes without a
        /// valid certificate are then encrypted with the cluster key.
        required: bool = "true",
    }
}
