//! Limits on the work per turn and on a shard's network buffers.

use core::time::Duration;

/// Bytes received from one connection in one turn. Full: the rest is received in the next turn.
pub(crate) const READ_BYTES: usize = 64 * 1024;

/// Read size for a plain TCP connection that sends large packets, so that they need no separate buffer. Full: the
/// incomplete packet is copied to one.
pub(crate) const LARGE_READ_BYTES: usize = 512 * 1024;

/// Packets of its usual size that one read from a plain TCP connection has room for, within the two sizes above.
/// Full: the rest is received in the next turn.
pub(crate) const READ_PACKETS: usize = 128;

/// Bytes queued for one plain TCP connection in a turn. Full: they are flushed immediately, so that a fast subscriber
/// with many publishers is not treated as slow.
pub(crate) const EARLY_SEND_BYTES: usize = 256 * 1024;

/// Bytes of one output for a plain TCP connection. Full: they are sent at once, which saves copying them to a send buffer.
pub(crate) const DIRECT_SEND_BYTES: usize = 24 * 1024;

/// Bytes queued for a connection when the last ones are a shared payload. Full: they are flushed after the current read
/// or ring entry.
pub(crate) const LARGE_SEND_BYTES: usize = 64 * 1024;

/// Bytes of shared payloads that are framed and encrypted at once for a slow link: one TLS record. Full: the rest stays shared until
/// the socket has taken them.
pub(crate) const SEAL_BYTES_MIN: usize = 16 * 1024;

/// The same for a socket that takes whatever it is given. Full: as above.
pub(crate) const SEAL_BYTES_MAX: usize = 256 * 1024;

/// Connections whose shared payloads are framed and encrypted in one turn. Full: the rest follows in the next turn.
pub(crate) const PAYLOAD_WRITES_PER_TURN_MAX: usize = 64;

/// Time budget for new connections in a busy turn. Full: the rest stay queued.
pub(crate) const NEW_CONNECTIONS_TIME_MAX: Duration = Duration::from_millis(10);

/// Each turn serves at least the number of pending connections divided by this, regardless of the time budget. Full:
/// never; a growing queue lengthens turns until overload protection refuses new connections.
pub(crate) const NEW_CONNECTIONS_DIVISOR: usize = 64;

/// Unsent control bytes of TLS and WebSocket, such as pongs. The responses to one read may exceed it. Full: reading
/// from the client pauses until some are sent.
pub(crate) const CONTROL_BYTES_MAX: u32 = 64 * 1024;

/// Handshakes that the shard starts per turn and QUIC listener. Each takes up to a
/// millisecond. Full: the rest stay queued.
pub(crate) const HANDSHAKES_PER_TURN_MAX: usize = 1;

/// Queued TLS handshakes: about as many as a shard completes within the CONNECT timeout. Full: the new connection is
/// closed and counted as refused.
pub(crate) const QUEUED_HANDSHAKES_MAX: usize = 16 * 1024;

/// Pooled buffers for output that is encrypted or framed at the end of a turn. Full: further buffers are freed.
pub(crate) const SPARE_BUFFERS: usize = 64;

/// Maximum capacity of a pooled buffer. Full: a larger one is freed.
pub(crate) const SPARE_BUFFER_BYTES_MAX: usize = 64 * 1024;

/// Batches received from one UDP socket per turn, each of up to 64 datagrams from one client. Full: the rest is
/// received in the next turn.
pub(crate) const DATAGRAM_BATCHES_PER_TURN_MAX: usize = 64;

/// Capacity of each QUIC ring between two shards, which mostly carries datagrams. Full: datagrams are dropped and
/// clients retransmit them; other messages wait.
pub(crate) const QUIC_RING_MESSAGES: usize = 1024;

/// Messages read from one QUIC ring per turn. Full: the rest follows in the next turn.
pub(crate) const QUIC_MESSAGES_PER_TURN_MAX: usize = 256;

/// Largest shard count that gets full-size rings. Full: with more shards, rings have the minimum size.
pub(crate) const FEW_SHARDS: usize = 16;

/// Initial capacity of each ring between two shards. Full: the ring grows to its full size.
pub(crate) const RING_START_ITEMS: usize = 64;

/// Connections that one turn reads, besides those that acknowledge deliveries. Full: the rest follows in the next turn.
pub(crate) const READS_PER_TURN_MAX: usize = 256;

/// Entries taken from one ring in one turn. Full: the rest follows in the next turn.
pub(crate) const ENTRIES_PER_TURN_MAX: usize = 64;

/// Control plane messages handled per turn. Full: the rest follows in the next turn.
pub(crate) const CONTROL_PER_TURN_MAX: usize = 64;

/// Capacity of a shard's mailbox in each direction. Full: the control plane gets an error and retries; the shard
/// buffers its output.
pub(crate) const MAILBOX_MESSAGES: usize = 1024;

/// Connections, and datagram peers, that one step checks against the CRLs. The others wait for the next step.
pub(crate) const REVOCATION_CHECKS_PER_STEP_MAX: usize = 256;

/// Listener commands queued for a shard. Full: the change fails. That requires an unresponsive shard, because the
/// control plane waits for each command.
pub(crate) const LISTENER_COMMANDS: usize = 4;

/// Events taken from the store in one turn; each may carry a part of a session's queue. Full: the rest
/// follows in the next turn.
pub(crate) const STORE_EVENTS_PER_TURN_MAX: usize = 16;

/// Records per round of the restore at startup. Full: the round is dispatched to the shards.
pub(crate) const ROUND_RECORDS: usize = 8192;

/// Size of a range of sessions that one thread reads at startup. Full: the next range goes to the next thread.
pub(crate) const RANGE_BYTES: u64 = 1 << 20;

/// Threads that read the store at startup. Full: they share the ranges round-robin.
pub(crate) const READERS_MAX: usize = 8;

/// Chunks of up to 256 sessions that a reader thread may read ahead. Full: the reader blocks.
pub(crate) const CHUNKS_AHEAD_MAX: usize = 32;

/// Restore batches queued for a shard at startup. Full: the dispatcher blocks.
pub(crate) const ROUNDS_AHEAD_MAX: usize = 2;

/// Flow control window of an inbound link, in unacknowledged bytes. Full: the sender holds further frames.
pub(crate) const NODE_WINDOW: u64 = 8 << 20;

/// Bytes queued on the socket to a node. Full: further frames stay in the link.
pub(crate) const NODE_UNSENT_MAX: usize = 1 << 20;

/// Bytes encrypted for a node between flushes. Full: the socket is flushed, so that its buffer is reused while still in
/// the CPU cache.
pub(crate) const NODE_SEND_BYTES: usize = 1 << 18;

/// Reads from the socket of a node in one turn. Full: the rest follows in the next turn.
pub(crate) const NODE_READS_PER_TURN_MAX: usize = 16;

/// Proposals of all shards that wait for the control plane. Full: further ones are dropped, and repeated by their leaders.
pub(crate) const PROPOSALS_MAX: usize = 4096;

/// Shards of a node with replicated sessions. Full: the node does not start.
pub const REPLICATED_SHARDS_MAX: usize = 128;

/// Cluster commands queued for a shard. Full: the control plane retries.
pub(crate) const CLUSTER_COMMANDS: usize = 1024;

/// Number of streams of a QUIC client below which the broker opens more for subscriptions. Full: messages use the
/// stream that carried the SUBSCRIBE.
pub(crate) const STREAMS_OPENED_MAX: usize = 64;

/// Bytes that a QUIC stream without a backlog may write beyond the paced send window, which other streams may have
/// filled. Full: it waits for room in that window.
pub(crate) const STREAM_UNPACED_BYTES_MAX: usize = 16 * 1024;

/// Subject alternative names kept from a client certificate. Full: further names are ignored.
pub(crate) const ALTERNATIVE_NAMES_MAX: usize = 16;

/// Maximum length of such a name; a host name has at most 253 bytes. Full: a longer name is ignored.
pub(crate) const ALTERNATIVE_NAME_BYTES_MAX: usize = 256;

/// Maximum sleep of a shard. It is only a safeguard that bounds the delay from a lost wakeup.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(250);

/// Gap between turns above which the process is assumed to have been suspended. Sockets are then read before any
/// connection times out.
pub(crate) const PAUSE_MIN: Duration = HEARTBEAT.saturating_mul(2);

/// Time for a closing connection to receive its remaining output and close its side. Full: the socket is closed.
pub(crate) const LINGER: Duration = Duration::from_secs(5);

/// Connections closed in one turn because [`LINGER`] has passed. Full: the rest follows in the next turn.
pub(crate) const EXPIRED_PER_TURN_MAX: usize = 512;

/// Replaces [`LINGER`] during shutdown. Full: the socket is closed, and the kernel sends what it has buffered.
pub(crate) const SHUTDOWN_LINGER: Duration = Duration::from_millis(500);

/// Delay before accepting again after running out of file descriptors.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Memory that glommio locks for its own I/O. Full: never, because shards do no I/O through glommio.
pub(crate) const GLOMMIO_IO_BYTES: usize = 64 * 1024;

/// Depth of glommio's own rings. Full: glommio submits the queued entries and continues.
pub(crate) const GLOMMIO_RING_DEPTH: usize = 128;

/// Glommio's preemption interval, long enough that it never expires.
pub(crate) const GLOMMIO_PREEMPT: Duration = Duration::from_hours(24 * 365 * 50);

/// Locked memory for one shard's `io_uring` instances: the lowest limit at which 1, 2, 4 and 8 shards were observed to
/// start. Full: the shards use epoll, or startup fails.
pub(crate) const LOCKED_BYTES_PER_SHARD: u64 = 512 * 1024;

/// Gateways that have counters of their own. Full: a further protocol needs a higher value.
pub(crate) const GATEWAYS_MAX: usize = 8;

/// Peers without an accepted MQTT connection, per UDP listener and shard. Full: the oldest is dropped.
pub(crate) const PENDING_PEERS_MAX: usize = 4096;

/// The same for a DTLS listener, where each has returned a cookie and holds an OpenSSL session. Full: the
/// oldest is dropped.
pub(crate) const PENDING_DTLS_PEERS_MAX: usize = 1024;

/// DTLS handshakes that a shard begins in one turn. Full: the hello is dropped, and its client repeats it.
pub(crate) const DTLS_HELLOS_PER_TURN_MAX: usize = 16;

/// Bytes that may be sent to an unvalidated address per byte received from it. Full: the datagram is dropped.
pub(crate) const AMPLIFICATION_MAX: usize = 3;

/// MQTT bytes of a peer that the engine has not consumed. Full: its datagrams are dropped.
pub(crate) const PEER_UNREAD_BYTES_MAX: usize = 64 * 1024;

/// Bytes of gateway datagrams queued for sending, including overhead. Full: further datagrams are dropped.
pub(crate) const WAITING_DATAGRAMS_BYTES_MAX: usize = 32 << 20;

/// Timers of translators that run in one turn. Full: they run in the next turn.
pub(crate) const GATEWAY_TIMERS_PER_TURN_MAX: usize = 1024;

/// Turns between two yields to the executor, which has no other task. A yield costs a twentieth of a short turn.
pub(crate) const TURNS_PER_YIELD: u64 = 256;

/// New buffer entries on their way from a shard to the bridges. Full: the others follow later, or through the store.
pub(crate) const OFFERS_MAX: usize = 1024;
