//! Credentials, and the settings that SQL databases share.

use core::fmt;
use core::time::Duration;

use broker_values::Secret;
use zeroize::Zeroizing;

use crate::Trust;

/// How long a server may take to end a request that was given up. After that, it counts as unreachable.
pub const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// An SQL database server.
#[derive(Clone, Debug)]
pub struct SqlServer {
    /// Host name or IP address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// Credentials.
    pub login: Login,
    /// Database name; empty for the server's default.
    pub database: String,
    /// TLS settings; `None` disables TLS.
    pub trust: Option<Trust>,
}

/// A user name and password.
#[derive(Clone, Default)]
pub struct Login {
    /// The name; empty: none.
    pub name: String,
    /// The password; empty: none.
    pub password: Zeroizing<String>,
}

/// Never shows the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Login {
    /// Credentials from optional settings.
    #[must_use]
    pub fn new(name: Option<&str>, password: Option<&Secret>) -> Self {
        Self {
            name: name.unwrap_or_default().to_owned(),
            password: password.map_or("", Secret::expose).to_owned().into(),
        }
    }

    /// The name and the password, each `None` if empty.
    #[must_use]
    pub fn parts(&self) -> (Option<&str>, Option<&str>) {
        let non_empty = |text| Some(text).filter(|text: &&str| !text.is_empty());
        (non_empty(&self.name), non_empty(&self.password))
    }
}
