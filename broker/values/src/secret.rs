//! Passwords and tokens.

use core::fmt;
use std::fs::File;
use std::io::{self, Read as _};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// What is shown in place of a secret. In an update it stands for the current secret.
pub const REDACTED: &str = "******";

/// The largest file with a secret or with certificates.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A secret, or `file://` and the path of a file that contains it. It is never shown again.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "Value", into = "String")]
#[schema(value_type = String, format = Password)]
pub struct Secret(String);

impl Secret {
    /// Wraps the text as written. Unlike deserialization, this leaves a `file://` reference for [`Self::resolve`].
    #[must_use]
    pub const fn unresolved(text: String) -> Self {
        Self(text)
    }

    /// Replaces a `file://` reference by the file's content, without the final line break.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not a small regular file.
    pub fn resolve(&self) -> Result<Self, String> {
        Ok(Self(match self.0.strip_prefix("file://") {
            Some(path) => {
                let text = wire_text::decode(&read_file(path)?);
                let text = text.map_err(|error| format!("cannot read {path}: {error}"))?;
                text.trim_end_matches('\n').to_owned()
            }
            None => self.0.clone(),
        }))
    }

    /// The secret as plain text.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl TryFrom<Value> for Secret {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let text = match value {
            Value::String(text) => text,
            Value::Number(number) => number.to_string(),
            Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
                return Err("expected a string".to_owned());
            }
        };
        if text == REDACTED {
            return Err(format!("`{REDACTED}` is a placeholder: give the secret"));
        }
        Self(text).resolve()
    }
}

impl From<Secret> for String {
    /// The placeholder, unless the secret is empty.
    fn from(secret: Secret) -> Self {
        if secret.0.is_empty() { "" } else { REDACTED }.to_owned()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "" } else { REDACTED })
    }
}

/// The content of a small regular file.
pub(crate) fn read_file(path: &str) -> Result<Vec<u8>, String> {
    if wire_text::is_inline_pem(path) {
        return Err("expected a path after `file://`, not the content".to_owned());
    }
    let read = || {
        // Opening a FIFO would block.
        let metadata = std::fs::metadata(path)?;
        if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
            return Err(io::Error::other("not a regular file of at most 1 MB"));
        }
        let mut bytes = Vec::new();
        let mut file = File::open(path)?.take(FILE_BYTES_MAX);
        file.read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    read().map_err(|error| format!("cannot read {path}: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_secret_comes_from_the_text_or_a_file_and_is_not_shown() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("password");
        let reference = json!(format!("file://{}", path.display()));
        let error = Secret::try_from(reference.clone()).unwrap_err();
        assert!(error.starts_with("cannot read"), "{error}");
        std::fs::write(&path, "hunter2\n").unwrap();
        for value in [reference, json!("hunter2")] {
            let written = Secret::unresolved(value.as_str().unwrap().to_owned());
            let secret = Secret::try_from(value).unwrap();
            assert_eq!(written.resolve().unwrap(), secret);
            assert_eq!(secret.expose(), "hunter2");
            assert_eq!(json!(secret), REDACTED);
            assert_eq!(format!("{secret:?}"), REDACTED);
        }
    }
}
