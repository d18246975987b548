//! Bounds of a turn and of what a shard holds for the network.

use core::time::Duration;

/// Bytes received from one connection in one turn. Full: the rest is received in the next turn.
pub(crate) const READ_BYTES: usize = 64 * 1024;

/// The same for a plain TCP connection that sends large packets, which then need no buffer of their own. Full: the packet that is
/// cut off gets one.
pub(crate) const LARGE_READ_BYTES: usize = 512 * 1024;

/// Bytes from which a packet counts as large. Full: it does.
pub(crate) const LARGE_PACKET_BYTES: u32 = 16 * 1024;

/// Bytes that collect for one plain TCP connection in a turn. Full: they are sent at once, so that a fast subscriber to many
/// publishers does not count as slow.
pub(crate) const EARLY_SEND_BYTES: usize = 256 * 1024;

/// The same for bytes that end in a shared payload. Full: they are sent after the read or ring entry that brought it.
pub(crate) const LARGE_SEND_BYTES: usize = 64 * 1024;

/// Time for new connections in one turn. Full: the rest waits in line.
pub(crate) const NEWCOMERS_TIME_MAX: Duration = Duration::from_millis(10);

/// One of so many that wait in line is served in a turn, however long that takes. Full: never, a line that grows makes turns longer, until the
/// shard counts as overloaded and refuses them.
pub(crate) const NEWCOMERS_SHARE: usize = 64;

/// Bytes that TLS and WebSocket answer by themselves, to pings for one, and that a client may leave unread, besides
/// the answers to one read. Full: it is not read until it has taken some.
pub(crate) const ANSWERS_BYTES_MAX: u32 = 64 * 1024;

/// Handshakes answered in one turn over TLS, and as many for each QUIC listener; each costs up to a millisecond.
/// Full: the rest waits in line.
pub(crate) const HELLOS_PER_TURN_MAX: usize = 1;

/// TLS handshakes that wait in line, which is as many as a shard answers in about the time that a client has
/// for its CONNECT. Full: a further one is refused, counted, by closing its connection.
pub(crate) const HELLOS_WAITING_MAX: usize = 16 * 1024;

/// Buffers kept for what is to be encrypted or framed at the end of a turn. Full: buffers are freed.
pub(crate) const SPARE_BUFFERS: usize = 64;

/// Largest buffer that is kept. Full: a larger one is freed.
pub(crate) const SPARE_BUFFER_BYTES_MAX: usize = 64 * 1024;

/// Arrivals taken from one QUIC socket in one turn, each of up to 64 datagrams of one client. Full: the rest
/// is taken in the next turn.
pub(crate) const ARRIVALS_PER_TURN_MAX: usize = 64;

/// Messages between two shards about QUIC, most of them datagrams, each way. Full: datagrams are dropped, and
/// sent again by clients; all else waits.
pub(crate) const CROSSINGS: usize = 1024;

/// Such messages taken from one shard in one turn. Full: the rest follows in the next turn.
pub(crate) const CROSSINGS_PER_TURN_MAX: usize = 256;

/// Shards up to which rings have their full size. Full: they are smaller.
pub(crate) const FEW_SHARDS: usize = 16;

/// Entries taken from one ring in one turn. Full: the rest follows in the next turn.
pub(crate) const ENTRIES_PER_TURN_MAX: usize = 64;

/// Messages taken from the control side in one turn. Full: the rest follows in the next turn.
pub(crate) const CONTROL_PER_TURN_MAX: usize = 64;

/// Messages that wait between a shard and the control side, each way. Full: the control side is told
/// so and tries again; what a shard has to say is kept until there is room.
pub(crate) const MAILBOX_MESSAGES: usize = 1024;

/// Steps of changes of the listeners that wait for a shard. Full: never, the control side waits until each is done,
/// unless a shard does not answer, and then it says so.
pub(crate) const ORDERS: usize = 4;

/// Events taken from the store in one turn; each may carry a part of a session's queue. Full: the rest
/// follows in the next turn.
pub(crate) const STORE_EVENTS_PER_TURN_MAX: usize = 16;

/// Records that are read at a start before the shards get their shares of them. Full: they get them.
pub(crate) const ROUND_RECORDS: usize = 8192;

/// Bytes of sessions that one thread reads at a start in one go. Full: the next thread that is free goes on.
pub(crate) const PART_BYTES: u64 = 1 << 20;

/// Threads that read the store at a start. Full: they take turns with its parts.
pub(crate) const READERS_MAX: usize = 8;

/// Answers of one such thread that wait to be dealt; each has up to 256 sessions. Full: it waits.
pub(crate) const CHUNKS_AHEAD_MAX: usize = 32;

/// Shares that wait for a shard at a start. Full: reading waits.
pub(crate) const ROUNDS_AHEAD_MAX: usize = 2;

/// Bytes from one shard that another node sends before it hears that some are done with. Full: the rest waits at
/// its sender.
pub(crate) const NODE_WINDOW: u64 = 8 << 20;

/// Bytes that wait in the socket to a node. Full: the rest waits as frames.
pub(crate) const NODE_UNSENT_MAX: usize = 1 << 20;

/// Bytes that are sealed for a node before the kernel gets them. Full: it gets them, and their memory, which is still near the
/// processor, serves for the next ones.
pub(crate) const NODE_SEND_BYTES: usize = 1 << 18;

/// Reads from the socket of a node in one turn. Full: the rest follows in the next turn.
pub(crate) const NODE_READS_PER_TURN_MAX: usize = 16;

/// Orders concerning the cluster that wait for a shard. Full: the control side tries again.
pub(crate) const CLUSTER_ORDERS: usize = 1024;

/// Streams of a QUIC client up to which the broker opens more for subscriptions. Full: their messages come on the
/// stream that subscribed.
pub(crate) const STREAMS_OPENED_MAX: usize = 64;

/// Alternative names that are kept of a client's certificate. Full: the others are left out.
pub(crate) const ALTERNATIVE_NAMES_MAX: usize = 16;

/// Bytes of the longest of them; host names have 253 at the most. Full: a longer one is left out.
pub(crate) const ALTERNATIVE_NAME_BYTES_MAX: usize = 256;

/// Longest sleep of a shard. Nothing needs it; it bounds what a lost wake could cost.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(250);

/// Time from one turn to the next. Full: the process was paused, and sockets are read before any connection times out.
pub(crate) const PAUSE_MIN: Duration = HEARTBEAT.saturating_mul(2);

/// How long a connection that is to be closed may take to accept its last bytes and to finish. Full:
/// it is cut off.
pub(crate) const LINGER: Duration = Duration::from_secs(5);

/// What [`LINGER`] becomes when the process ends. Full: the kernel sends what it still has by itself.
pub(crate) const LEAVE: Duration = Duration::from_millis(500);

/// How long a listener that is out of descriptors rests.
pub(crate) const ACCEPT_REST: Duration = Duration::from_millis(100);

/// Memory that glommio pins for its own input and output. Full: never, a shard makes none.
pub(crate) const GLOMMIO_IO_BYTES: usize = 64 * 1024;

/// Depth of glommio's own rings. Full: glommio submits what is there and goes on.
pub(crate) const GLOMMIO_RING_DEPTH: usize = 128;

/// When glommio interrupts its tasks for the first time. Full: never, no process lives that long.
pub(crate) const GLOMMIO_PREEMPT: Duration = Duration::from_hours(24 * 365 * 50);

/// Locked memory that a shard's rings take: the smallest limit under which 1, 2, 4 and 8 shards were
/// seen to start. Full: the shards use epoll, or the start is refused.
pub(crate) const LOCKED_BYTES_PER_SHARD: u64 = 512 * 1024;

/// Gateways that have counters of their own. Full: a further protocol needs a higher value.
pub(crate) const GATEWAYS_MAX: usize = 8;

/// Latest peers of a UDP listener on one shard that may be without an accepted MQTT connection. Full: the
/// oldest is dropped.
pub(crate) const PENDING_PEERS_MAX: usize = 4096;

/// The same for a DTLS listener, where each has returned a cookie and holds an OpenSSL session. Full: the
/// oldest is dropped.
pub(crate) const PENDING_DTLS_PEERS_MAX: usize = 1024;

/// DTLS handshakes that a shard begins in one turn. Full: the hello is dropped, and its client repeats it.
pub(crate) const DTLS_HELLOS_PER_TURN_MAX: usize = 16;

/// Bytes that may be sent to an unproven address for each byte from it. Full: the datagram is dropped.
pub(crate) const AMPLIFICATION_MAX: usize = 3;

/// MQTT bytes of a peer that the engine has not consumed. Full: its datagrams are dropped.
pub(crate) const PEER_UNREAD_BYTES_MAX: usize = 64 * 1024;

/// Bytes of gateways' datagrams that wait for the kernel, with their bookkeeping. Full: more are dropped.
pub(crate) const WAITING_DATAGRAMS_BYTES_MAX: usize = 32 << 20;

/// Timers of translators that run in one turn. Full: they run in the next turn.
pub(crate) const GATEWAY_TIMERS_PER_TURN_MAX: usize = 1024;
