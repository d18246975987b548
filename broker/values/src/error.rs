//! The error for an invalid setting.

use core::fmt;

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}{}{message}", if key.is_empty() { "" } else { ": " })]
pub struct SettingError {
    /// The path of the setting, such as `actions.http.hook.parameters.body`.
    pub key: String,
    /// The reason.
    pub message: String,
}

impl SettingError {
    /// An error about `key`, which is relative to the settings that are being checked.
    pub fn new(key: impl Into<String>, message: impl fmt::Display) -> Self {
        Self {
            key: key.into(),
            message: message.to_string(),
        }
    }

    /// The same error, with `parent` in front of its key.
    #[must_use]
    pub fn below(self, parent: &str) -> Self {
        let dot = if self.key.is_empty() { "" } else { "." };
        Self::new(format!("{parent}{dot}{}", self.key), self.message)
    }
}
