//! Bounds on what one MQTT-SN client makes the gateway hold.

use core::time::Duration;

/// Registered topics. Full: REGISTER and SUBSCRIBE are rejected, and deliveries on further topics
/// are dropped and counted.
pub(crate) const TOPICS_MAX: usize = 1024;

/// Bytes of registered topic names. Full: as for [`TOPICS_MAX`].
pub(crate) const TOPIC_BYTES_MAX: usize = 64 * 1024;

/// Deliveries that wait for the client. Full: further QoS 0 messages are dropped and counted.
pub(crate) const QUEUE_MAX: usize = 1000;

/// Bytes of deliveries that wait. Full: as for [`QUEUE_MAX`].
pub(crate) const QUEUE_BYTES_MAX: usize = 256 * 1024;

/// Bytes of deliveries or topic names for an unproven address. Full: as for [`QUEUE_MAX`] and
/// [`TOPICS_MAX`].
pub(crate) const UNPROVEN_BYTES_MAX: usize = 16 * 1024;

/// Requests that wait for the broker or for PUBREL. Full: the request is rejected as congestion.
pub(crate) const REQUESTS_MAX: usize = 32;

/// Completed QoS 2 publishes that are remembered. Full: the oldest is forgotten.
pub(crate) const COMPLETED_MAX: usize = 8;

/// How long a late copy of a completed QoS 2 publish is recognized.
pub(crate) const COMPLETED_LIFETIME: Duration = Duration::from_secs(30);

/// Size of a delivery over UDP. Full: the broker drops it, as for MQTT's Maximum Packet Size.
pub(crate) const DELIVERY_BYTES_MAX: usize = 65_000;

/// Size of a delivery in a DTLS record. Full: as for [`DELIVERY_BYTES_MAX`].
pub(crate) const DTLS_DELIVERY_BYTES_MAX: usize = 16_000;

/// Size of a client id or a will's topic or payload. Full: the request is rejected.
pub(crate) const FIELD_BYTES_MAX: usize = 4096;

/// The time after which an unacknowledged packet is sent again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Retransmissions of a packet. Full: an active client is lost, and an awake one sleeps again.
pub(crate) const RETRIES_MAX: u8 = 5;

/// How long the connection that carries QoS -1 messages, or a will dialog, may be idle.
pub(crate) const IDLE_TIME: Duration = Duration::from_secs(30);
