//! The `ssl` block of a connector or an ExHook server.

use core::fmt;

use serde::{Deserialize, Serialize};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::secret::{REDACTED, read_file};

/// TLS settings.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields, from = "WrittenTls")]
pub struct Tls {
    /// Enable TLS. Unless this is set, `cacertfile` or `certfile` turns it on.
    pub enable: bool,
    /// Verify the server's certificate and name (`verify_peer`), or accept any (`verify_none`).
    pub verify: Verify,
    /// CA bundle used to verify the server: a path, or PEM text. Default: the system's CAs.
    pub cacertfile: Option<Pem>,
    /// Client certificate chain: a path, or PEM text.
    pub certfile: Option<Pem>,
    /// Private key of the client certificate: a path, or PEM text.
    pub keyfile: Option<Pem>,
    /// The name to verify in the server's certificate, if it is not the host name.
    pub server_name_indication: Option<String>,
}

/// [`Tls`] as it is written, where `enable` may be left out.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "struct Tls")]
struct WrittenTls {
    enable: Option<bool>,
    verify: Verify,
    cacertfile: Option<Pem>,
    certfile: Option<Pem>,
    keyfile: Option<Pem>,
    server_name_indication: Option<String>,
}

impl From<WrittenTls> for Tls {
    fn from(written: WrittenTls) -> Self {
        let has_files = written.cacertfile.is_some() || written.certfile.is_some();
        Self {
            enable: written.enable.unwrap_or(has_files),
            verify: written.verify,
            cacertfile: written.cacertfile,
            certfile: written.certfile,
            keyfile: written.keyfile,
            server_name_indication: written.server_name_indication,
        }
    }
}

/// Server certificate verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
pub enum Verify {
    /// Verify the chain and the name.
    #[default]
    #[serde(rename = "verify_peer")]
    Peer,
    /// Accept any certificate.
    #[serde(rename = "verify_none")]
    None,
}

/// The path of a PEM file, or PEM text. A private key given as text is never shown again.
#[derive(Clone, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pem {
    path: Option<String>,
    text: String,
}

impl Pem {
    /// The PEM text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl TryFrom<String> for Pem {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // A damaged key must not be quoted as a path in the error.
        if text.contains("-----") || wire_text::is_inline_pem(&text) {
            let text = wire_text::decode_lossy(text.as_bytes());
            return Ok(Self { path: None, text });
        }
        Ok(Self {
            text: wire_text::decode_lossy(&read_file(
                text.strip_prefix("file://").unwrap_or(&text),
            )?),
            path: Some(text),
        })
    }
}

impl PartialSchema for Pem {
    fn schema() -> RefOr<Schema> {
        crate::string_schema("pem")
    }
}

impl ToSchema for Pem {}

impl From<Pem> for String {
    fn from(pem: Pem) -> Self {
        match pem.path {
            Some(path) => path,
            None if pem.text.contains("PRIVATE KEY") || !pem.text.contains("-----BEGIN") => {
                REDACTED.to_owned()
            }
            None => pem.text,
        }
    }
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.path.as_deref().unwrap_or(REDACTED))
    }
}

impl Tls {
    /// `server_name_indication`, if it names a server.
    #[must_use]
    pub fn server_name(&self) -> Option<&str> {
        let name = self.server_name_indication.as_deref();
        name.filter(|&name| !matches!(name, "" | "auto" | "disable"))
    }
}
