//! Bounds on what one `LwM2M` device makes the gateway hold.

use core::time::Duration;

/// Bytes of an endpoint name, which must fit into a location. Full: the response is 4.00.
pub(crate) const ENDPOINT_BYTES_MAX: usize = 120;

/// Bytes of an object list, and of the arguments of a registration. Full: 4.13 and 4.00.
pub(crate) const REGISTRATION_BYTES_MAX: usize = 16 * 1024;

/// Bytes of a body in either direction. Full: 4.13 for Send, an error for a response, and the
/// broker drops a larger command.
pub(crate) const BODY_BYTES_MAX: usize = 1024 * 1024;

/// Commands that wait for the device. Full: one of QoS 0 or from the API is refused with 5.03.
pub(crate) const COMMANDS_MAX: usize = 128;

/// Bytes of the commands that wait, and of the reports that wait. Full: as for their numbers.
pub(crate) const QUEUE_BYTES_MAX: usize = 1024 * 1024;

/// Commands that wait for a separate response or a block. Full: the next one is not started.
pub(crate) const EXCHANGES_MAX: usize = 16;

/// Observed paths. Full: the command is refused with 4.29.
pub(crate) const OBSERVATIONS_MAX: usize = 128;

/// Bytes of the members of a command that are copied to its reports. Full: 4.00, without them.
pub(crate) const ENVELOPE_BYTES_MAX: usize = 4096;

/// Reports that wait for the broker's Receive Maximum. Full: a further one is dropped and counted,
/// and Send gets 5.03.
pub(crate) const REPORTS_MAX: usize = 256;

/// Responses that `lookup` can return. Full: the oldest is forgotten.
pub(crate) const RESULTS_MAX: usize = 16;

/// How long `lookup` can return a response.
pub(crate) const RESULT_LIFETIME: Duration = Duration::from_mins(5);

/// How long a bootstrap may take.
pub(crate) const BOOTSTRAP_TIME: Duration = Duration::from_mins(5);

/// The pause before a report is published again after a transient refusal.
pub(super) const REPORT_RETRY_INTERVAL: Duration = Duration::from_secs(1);
