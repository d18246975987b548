//! Bounds on what one CoAP peer makes a gateway hold, and the times of RFC 7252, section 4.8.

use core::time::Duration;

/// The shortest wait for the first acknowledgement. It doubles with each retransmission.
pub(crate) const ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// Retransmissions of a confirmable message. Full: the message has timed out.
pub(crate) const RETRANSMISSIONS_MAX: u8 = 4;

/// How long a message id is remembered, and a block-wise transfer may pause.
pub(crate) const EXCHANGE_LIFETIME: Duration = Duration::from_secs(247);

/// How long a client without a connection or observation is kept: `MAX_TRANSMIT_SPAN`.
pub(crate) const IDLE_TIME: Duration = Duration::from_secs(45);

/// The silence after which an observer without a connection is pinged.
pub(crate) const OBSERVER_PING_INTERVAL: Duration = Duration::from_mins(5);

/// How long a plain GET waits for the retained message: MQTT does not say that there is none.
pub(crate) const RETAINED_WAIT: Duration = Duration::from_millis(500);

/// Received messages that are remembered with their replies. Full: the oldest is forgotten.
pub(crate) const EXCHANGES_MAX: usize = 64;

/// Requests that wait for an earlier one. Full: the response is 5.03.
pub(crate) const REQUESTS_MAX: usize = 32;

/// Bytes of the requests that wait. Full: the response is 5.03.
pub(crate) const REQUEST_BYTES_MAX: usize = 64 * 1024;

/// Bytes of a body that are kept for an unproven address. Full: an upload waits until the address
/// has answered a ping, and a retained message is read again for its next block.
pub(crate) const UNPROVEN_BYTES_MAX: usize = 16 * 1024;

/// Observed topic filters. Full: the response is 4.29.
pub(crate) const OBSERVATIONS_MAX: usize = 64;

/// Notifications that wait. Full: further ones of QoS 0 are dropped and counted.
pub(crate) const NOTIFICATIONS_MAX: usize = 256;

/// Notifications that wait for an unproven address. Full: as for [`NOTIFICATIONS_MAX`].
pub(crate) const UNPROVEN_NOTIFICATIONS_MAX: usize = 16;

/// Bytes of the notifications that wait for a block-wise one. Full: as for [`NOTIFICATIONS_MAX`].
pub(crate) const WAITING_BYTES_MAX: usize = 256 * 1024;

/// How long a notification of QoS 1 or 2 waits for the request for its next block:
/// `MAX_TRANSMIT_SPAN`. Then it is dropped and counted.
pub(crate) const BLOCK_WAIT: Duration = Duration::from_secs(45);

/// The same at QoS 0, which allows for one retransmission.
pub(crate) const QOS_0_BLOCK_WAIT: Duration = Duration::from_secs(5);

/// Bodies of which the client may ask for further blocks. Full: the oldest is forgotten.
pub(crate) const DOWNLOADS_MAX: usize = 4;
