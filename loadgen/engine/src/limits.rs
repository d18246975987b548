//! Timeouts, and limits per turn (event loop iteration).

use core::time::Duration;

/// Bytes received from one connection in one turn. Full: the rest is received in the next turn.
pub(crate) const READ_BYTES: usize = 64 * 1024;

/// TLS handshake steps per turn. Each takes up to 1 ms, which inflates the latency measured for
/// other clients. Full: the rest follows in the next turn.
pub(crate) const HANDSHAKES_PER_TURN_MAX: usize = 1;

/// Messages taken from a worker's mailbox in one turn. Full: the rest follows in the next turn.
pub(crate) const MAIL_PER_TURN_MAX: usize = 64;

/// Longest sleep of a worker; a safety net against a lost wakeup.
pub(crate) const SLEEP_MAX: Duration = Duration::from_millis(250);

/// How long to wait for the broker to close after DISCONNECT. The side that closes first holds its
/// port in `TIME_WAIT` for a minute. Full: the client closes.
pub(crate) const LINGER: Duration = Duration::from_secs(1);

/// Maximum compensation for wakeup latency, which bounds busy waiting. Full: the worker wakes late.
pub(crate) const WAKEUP_LATENCY_MAX: Duration = Duration::from_micros(50);

/// Distinct connection errors per worker. Full: others are added to the last entry.
pub(crate) const ERROR_KINDS_MAX: usize = 16;

/// Memory that glommio pins for I/O. Full: never, because workers do not use glommio's I/O.
pub(crate) const GLOMMIO_IO_BYTES: usize = 64 * 1024;

/// Depth of glommio's own rings. Full: glommio submits what is there and goes on.
pub(crate) const GLOMMIO_RING_DEPTH: usize = 128;

/// Glommio's preemption interval; longer than any run.
pub(crate) const GLOMMIO_PREEMPT: Duration = Duration::from_hours(24 * 365);

/// Locked memory that the rings of a worker take. Full: the start is refused.
pub(crate) const LOCKED_BYTES_PER_WORKER: u64 = 512 * 1024;

/// How long workers may take to start. Full: the run fails.
pub(crate) const START_MAX: Duration = Duration::from_mins(1);

/// Timeout for a worker's reply, far above any turn duration. Full: the run fails.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_mins(1);

/// Added to [`START_MAX`] and [`REPLY_TIMEOUT`] for each client, because one turn may create or close them all.
pub(crate) const TIMEOUT_PER_CLIENT: Duration = Duration::from_millis(1);

/// How long child processes may take to end. Full: they are killed.
pub(crate) const CHILD_END_MAX: Duration = Duration::from_secs(5);

/// Polling interval while the parts of a run wait for each other.
pub(crate) const JOIN_POLL: Duration = Duration::from_millis(100);

/// How long a part may take to connect, or to introduce itself. Full: the connection is closed.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes of a part's introduction. Full: the connection is closed.
pub(crate) const HELLO_BYTES_MAX: u64 = 1 << 20;

/// Bytes of any other message between parts; the largest has a worker's totals. Full: the run fails.
pub(crate) const PART_MESSAGE_BYTES_MAX: u64 = 1 << 32;

/// Seconds between TCP keepalive probes on an idle connection between parts.
pub(crate) const PART_KEEPALIVE_S: u32 = 5;

/// Milliseconds that the machine of another part may be unreachable. Full: the run fails.
pub(crate) const PART_SILENCE_MS: u32 = 30_000;

/// Round trips per measurement of a part's clock.
pub(crate) const CLOCK_PROBES: u32 = 32;

/// How far in advance workers are notified of an interval boundary.
pub(crate) const COMMAND_LEAD: Duration = Duration::from_millis(3);

/// Delay between worker startup and the first stage.
pub(crate) const START_DELAY: Duration = Duration::from_millis(10);

/// Polling interval for the stop flag.
pub(crate) const STOP_POLL: Duration = Duration::from_millis(50);

/// Polling interval for stage completion, once no worker has pending operations.
pub(crate) const SETTLE_POLL: Duration = Duration::from_millis(20);

/// How long to wait, while none arrive, for deliveries that offline clients may have missed.
/// Full: the stage ends if no other delivery is missing.
pub(crate) const SETTLE_QUIET: Duration = Duration::from_millis(200);

/// How long to wait for missing deliveries while none arrive; longer than a typical broker pause.
/// Full: they count as lost.
pub(crate) const SETTLE_STALL: Duration = Duration::from_secs(10);

/// At a stage timeout, deliveries count as still arriving if the last one is this recent.
pub(crate) const RECENT_DELIVERY: Duration = Duration::from_millis(200);

/// QUIC flow control window in each direction. Full: the sender waits.
pub(crate) const QUIC_WINDOW_BYTES: u32 = 1 << 20;

/// Streams that a broker may open for a client that asks for some. Full: messages come on the stream that subscribed.
pub(crate) const QUIC_STREAMS_FROM_BROKER_MAX: u32 = 64;

/// How long the broker may send nothing to a worker before it counts as unreachable, which UDP does
/// not report. Also the timeout for stream credit. Full: pending handshakes fail.
pub(crate) const QUIC_SILENCE_MAX: Duration = Duration::from_secs(10);

/// QUIC handshake timeout while the broker is responsive; long because thousands may be queued.
/// Full: the connect fails.
pub(crate) const QUIC_HANDSHAKE_MAX: Duration = Duration::from_mins(1);

/// Datagrams of one QUIC connection in one send. Full: the rest follows in its next turn.
pub(crate) const QUIC_SEGMENTS_PER_SEND_MAX: usize = 16;

/// Bytes of a QUIC datagram that the broker may send: whatever fits into UDP (RFC 9000 section 18.2). Full: it can't send
/// more.
pub(crate) const QUIC_RECEIVED_BYTES_MAX: u16 = 65_527;

/// UDP sockets per worker and source address; several, to spread load over the broker's threads.
/// Full: never, connections share them.
pub(crate) const QUIC_SOCKETS: u16 = 8;

/// Receive buffer of such a socket, if the system allows as much. Full: the kernel drops datagrams, and
/// the broker sends again.
pub(crate) const QUIC_RECEIVE_BYTES: u32 = 4 << 20;

/// Receives per UDP socket and turn. Full: the rest follows in the next turn.
pub(crate) const QUIC_ARRIVALS_PER_TURN_MAX: usize = 64;

/// Datagrams queued on an emulated link. Full: further ones are dropped.
pub(crate) const LINK_DATAGRAMS_MAX: usize = 100_000;

/// Packets that wait for the link emulator, in its device and again in its process. Full: the kernel drops further ones.
pub(crate) const LINK_BACKLOG_MAX: usize = 10_000;

/// Client addresses per relay. Full: datagrams from further clients are dropped.
pub(crate) const RELAY_CLIENTS_MAX: usize = 1024;

const _: () = assert!(ERROR_KINDS_MAX > 0, "there is a last kind");
