//! What a plugin may ask of the broker.

use crate::abi::{self, host};
use crate::call::text;

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// DEBUG
    Debug = 0,
    /// INFO
    Info = 1,
    /// WARN
    Warning = 2,
}

/// Writes a line to the broker's log.
pub fn log(level: Level, line: &str) {
    host::log(level as u32, line.as_ptr(), line.len());
}

/// A top-level value of the configuration: a string as it is, and any other value as JSON.
#[must_use]
pub fn setting(name: &str) -> Option<String> {
    abi::setting(name).map(text)
}

/// The whole configuration as a JSON object.
#[must_use]
pub fn config() -> String {
    setting("").unwrap_or_default()
}

/// Adds to a counter that `plugin.json` declares.
pub fn count(name: &str, amount: u32) {
    host::count(name.as_ptr(), name.len(), amount);
}

/// Publishes a message when the current hook has returned.
///
/// False if the topic or the QoS is invalid, if the call has published 16 messages, and in `start` and SQL functions.
#[must_use]
pub fn publish(topic: &str, payload: &[u8], qos: u8, retain: bool) -> bool {
    let (at, length) = (payload.as_ptr(), payload.len());
    host::publish(
        topic.as_ptr(),
        topic.len(),
        at,
        length,
        qos.into(),
        retain.into(),
    ) == 0
}
