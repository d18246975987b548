//! `cluster`: several machines as one broker.

use crate::field::section;
use crate::value::{ByteCount, HostPort, Interval, List};

section! {
    /// Several machines as one broker.
    pub struct ClusterConfig {
        /// The file with the cluster's secret, the same on each node: `skein cluster keygen` makes one. Empty: this
        /// broker is alone, and all other keys of this section mean nothing.
        key_file: String = "",
        /// The cluster's name. Nodes of clusters with other names are ignored, also with the same key.
        name: String = "skein",
        /// Address on which this node listens for the others: one port for UDP and TCP. A host name is resolved at the start.
        bind: HostPort = "127.0.0.1:7946",
        /// Address or host name, with or without a port, at which the others reach this node; resolved at the start. Empty: that of
        /// `bind`, which must not be `0.0.0.0` then.
        advertise: String = "",
        /// Other nodes to begin with, such as `["10.0.0.1:7946", "skein.example.org:7946"]`; not all need be there,
        /// and this one may be among them. A name may have several addresses.
        seeds: List<String> = "" => AtReload,
        /// Names of SRV records that tell where other nodes are, such as `_skein._tcp.example.org`. They are asked for every 30
        /// seconds, as are the addresses of names in `seeds`.
        seeds_srv: List<String> = "" => AtReload,
        /// A file that tells where other nodes are: on each line a name or address with its port, and behind a `#` whatever you
        /// like. It is read again when it changes; as long as it is missing or has a mistake, what it said before holds.
        seeds_file: String = "" => AtReload,
        /// Whether what this node sends to others is compressed (LZ4): fewer bytes, for more processor time on both. Nodes may differ.
        compress: bool = "false",
        /// How long a client waits for its session on a node that does not answer. Then it gets a new one, and what
        /// waited for it there when that node is back.
        session_wait: Interval = "5s"; in "3s..10m",
        /// Bytes of messages of QoS 1 and 2 that wait on the disk of this node for nodes that are out of reach. When there are
        /// more, those who publish to such a node are held back until it is there again or forgotten.
        max_kept_bytes: ByteCount = "1GB"; in "1MB..1024GB",
        /// Where MQTT 5.0 clients are told to go when this node gives them away (`skein cluster evacuate`), such as
        /// `north-2.example.org:8883`; several are separated by spaces. Empty: they have to know.
        server_reference: String = "",
        /// TLS between nodes.
        tls: ClusterTlsConfig,
    }
}

section! {
    /// With a certificate this node speaks TLS 1.3 with others, and both ends show theirs. Datagrams stay sealed with the
    /// cluster's key, which every node needs all the same. Files are PEM, and read again when they change, for new connections.
    pub struct ClusterTlsConfig {
        /// This node's certificate, then those that lead from it to a root. It must be one for servers, whatever its names.
        certfile: String = "" => AtReload,
        /// Its private key, not encrypted.
        keyfile: String = "" => AtReload,
        /// Certificates of the authorities that sign those of all nodes.
        cacertfile: String = "" => AtReload,
        /// Revoked certificates (CRLs) of all authorities; with any, a node whose certificate none of them covers is refused.
        crlfiles: List<String> = "" => AtReload,
        /// Whether there are no connections without TLS. `false` while a running cluster is moved to TLS: with nodes that have
        /// none yet, or whose certificate is no good, connections are sealed with the cluster's key.
        required: bool = "true" => AtReload,
    }
}
