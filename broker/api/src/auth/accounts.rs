//! Dashboard users and API keys, each stored as a document (a named object) in the configuration.

pub(crate) mod lockout;
mod setup;
pub(crate) mod sso;
mod token;

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use broker_access::Password;
use broker_config::{Config, Document, Origin};
use broker_control::random_bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) use self::lockout::Lockout;
use self::lockout::LockoutSettings;
pub(crate) use self::setup::{LINK_LIFETIME, SetupLinks};
use self::sso::Identity;
use super::keys::{Caller, HASH_PREFIX, KeyError, KeyLine, Keys, Role, hash};
use super::oidc::Provider;
use super::scopes::{Scope, Scopes};
use crate::request::Problem;

/// The users and API keys of one configuration.
#[derive(Default)]
pub struct Accounts {
    pub(crate) users: BTreeMap<String, User>,
    pub(crate) stored_keys: BTreeMap<String, StoredKey>,
    /// The enabled keys of `stored_keys`.
    pub(crate) keys: Keys,
    /// The names of the users and keys that come from a run-time change, and not from a file or the environment.
    pub(crate) replicated: BTreeSet<String>,
    pub(crate) token_lifetime: Duration,
    pub(crate) lockout: LockoutSettings,
    /// The identity provider for single sign-on.
    pub(crate) provider: Option<Provider>,
}

/// A user or an API key of the configuration that can't be used.
#[derive(Debug, thiserror::Error)]
#[error("`{path}`: {cause}")]
pub struct AccountError {
    path: String,
    cause: String,
}

/// The role of a dashboard user
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum UserRole {
    #[default]
    Administrator,
    Viewer,
}

/// A document of `dashboard.users`.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct User {
    pub(crate) password_hash: String,
    #[serde(default)]
    pub(crate) role: UserRole,
    #[serde(default)]
    pub(crate) description: String,
    /// Signs login tokens. Empty for a user written by hand, whose tokens then end with the process.
    #[serde(default)]
    pub(crate) token_secret: String,
    /// The IDs of unexpired tokens that were logged out.
    #[serde(default)]
    pub(crate) logged_out: Vec<String>,
    /// Set for a user that single sign-on has created, which has no password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sso: Option<Identity>,
}

impl Accounts {
    /// Reads `dashboard` and `api.keys`.
    ///
    /// # Errors
    ///
    /// Names the first document that is not a valid user or key.
    pub fn read(config: &Config) -> Result<Self, AccountError> {
        let dashboard = &config.dashboard;
        let mut accounts = Self {
            token_lifetime: dashboard.token_expired_time.0,
            lockout: LockoutSettings {
                attempts_max: dashboard.unsuccessful_login_max_attempts,
                duration: dashboard.unsuccessful_login_lock_duration.0,
            },
            provider: Provider::new(&dashboard.sso).map_err(|(field, cause)| AccountError {
                path: format!("dashboard.sso.{field}"),
                cause,
            })?,
            ..Self::default()
        };
        for (name, document) in &dashboard.users.0 {
            let mut user: User = parse(document)?;
            let name = if let Some(identity) = &user.sso {
                if !identity.is_current(&dashboard.sso) {
                    // This ends its tokens.
                    user.token_secret.clear();
                }
                identity.user_name()
            } else {
                let password = Password::new(&user.password_hash);
                password.map_err(|cause| {
                    invalid_document(document, &format!("`password_hash`: {cause}"))
                })?;
                name.clone()
            };
            if matches!(document.origin, Origin::Change { .. }) {
                accounts.replicated.insert(name.clone());
            }
            accounts.users.insert(name, user);
        }
        for (name, document) in &config.api.keys.0 {
            let key: StoredKey = parse(document)?;
            let line = key
                .line(name)
                .map_err(|cause| invalid_document(document, &cause))?;
            if key.enable {
                let added = accounts.keys.add(line);
                added.map_err(|cause| invalid_document(document, &cause))?;
            }
            if matches!(document.origin, Origin::Change { .. }) {
                accounts.replicated.insert(name.clone());
            }
            accounts.stored_keys.insert(name.clone(), key);
        }
        Ok(accounts)
    }

    /// The number of administrators that can log in without the identity provider.
    pub(crate) fn administrators(&self) -> usize {
        let users = self.users.values();
        users.filter(|it| it.is_local_administrator()).count()
    }

    pub(crate) fn has_user(&self, name: &str) -> bool {
        self.users.contains_key(name)
    }

    pub(crate) fn has_key(&self, name: &str) -> bool {
        self.stored_keys.contains_key(name)
    }

    /// An authenticated user with its current role; `None` if it is deleted or has another password.
    pub(crate) fn revalidate(&self, before: &Caller) -> Option<Caller> {
        let now = self.users.get(&*before.name)?.caller(&before.name);
        now.has_secret_of(before).then_some(now)
    }
}

impl fmt::Debug for Accounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Accounts").finish_non_exhaustive()
    }
}

impl User {
    pub(crate) fn caller(&self, name: &str) -> Caller {
        let role = match self.role {
            UserRole::Administrator => Role::Administrator,
            UserRole::Viewer => Role::Viewer,
        };
        let secret = match self.sso {
            Some(_) => &self.token_secret,
            None => &self.password_hash,
        };
        Caller::user(name, role, hash(secret.as_bytes()))
    }

    pub(crate) fn is_local_administrator(&self) -> bool {
        self.role == UserRole::Administrator && self.sso.is_none()
    }

    /// Sets the password hash and invalidates all of the user's tokens.
    pub(crate) fn with_password(self, password_hash: String) -> Result<Self, Problem> {
        Ok(Self {
            password_hash,
            token_secret: hex::encode(random::<32>()?),
            logged_out: Vec::new(),
            ..self
        })
    }
}

/// The `expired_at` of a key that never expires.
const NEVER: &str = "infinity";

/// A document of `api.keys`.
#[derive(Clone, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StoredKey {
    pub(crate) secret_hash: String,
    pub(crate) enable: bool,
    pub(crate) role: String,
    pub(crate) scopes: Vec<String>,
    /// Omitted for an operator's key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tenant: Option<String>,
    pub(crate) expired_at: String,
    pub(crate) desc: String,
    pub(crate) created_at: String,
}

impl Default for StoredKey {
    fn default() -> Self {
        Self {
            secret_hash: String::new(),
            enable: true,
            role: Role::default().name().to_owned(),
            scopes: Vec::new(),
            tenant: None,
            expired_at: NEVER.to_owned(),
            desc: String::new(),
            created_at: String::new(),
        }
    }
}

impl StoredKey {
    /// Converts the document to a key, as a line of a key file would define it. An error names the
    /// invalid field.
    pub(crate) fn line(&self, name: &str) -> Result<KeyLine, String> {
        let role = self
            .role
            .parse::<Role>()
            .map_err(|cause| format!("`role`: {cause}"))?;
        let scopes = self.scopes.iter().map(|scope| scope.parse::<Scope>());
        let scopes = scopes.collect::<Result<Scopes, _>>().map_err(|_| {
            let known = Scope::ALL.map(Scope::name).join(", ");
            format!("`scopes` must be among {known}")
        })?;
        let until = Some(&*self.expired_at).filter(|until| *until != NEVER);
        let line = KeyLine::hashed(name, &self.secret_hash, (role, scopes), until);
        let line = line.and_then(|line| line.with_tenant(self.tenant.as_deref()));
        line.map_err(|cause| {
            if cause == KeyError::Expiry {
                format!("`expired_at` is neither a time such as 2027-01-31T12:00:00Z nor `{NEVER}`")
            } else if cause == KeyError::Secret {
                format!("`secret_hash` must be `{HASH_PREFIX}` and 64 hexadecimal digits")
            } else if cause == KeyError::Tenant {
                format!("`tenant`: {cause}")
            } else {
                format!("`scopes`: {cause}")
            }
        })
    }
}

fn parse<T: DeserializeOwned>(document: &Document) -> Result<T, AccountError> {
    T::deserialize(&document.value).map_err(|cause| invalid_document(document, &cause))
}

fn invalid_document(document: &Document, cause: &dyn fmt::Display) -> AccountError {
    AccountError {
        path: document.path.clone(),
        cause: cause.to_string(),
    }
}

pub(crate) fn random<const SIZE: usize>() -> Result<[u8; SIZE], Problem> {
    random_bytes().map_err(|error| Problem::unavailable(error.to_string()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_invalid_account_is_reported_with_its_path_and_cause() {
        let hashed = format!("sha256${}", "0".repeat(64));
        for (variable, document, cause) in [
            (
                "DASHBOARD__USERS",
                json!({"password": "x"}),
                "unknown field `password`",
            ),
            (
                "DASHBOARD__USERS",
                json!({"password_hash": "x"}),
                "`password_hash`",
            ),
            (
                "DASHBOARD__USERS",
                json!({"password_hash": "$plain$x", "role": "publisher"}),
                "publisher",
            ),
            (
                "API__KEYS",
                json!({"secret_hash": "plain"}),
                "`secret_hash`",
            ),
            (
                "API__KEYS",
                json!({"secret_hash": hashed, "scopes": ["all"]}),
                "`scopes`",
            ),
            (
                "API__KEYS",
                json!({"secret_hash": hashed, "expired_at": "soon"}),
                "`expired_at`",
            ),
        ] {
            let variables = [(format!("SKEIN__{variable}__ADA"), document.to_string())];
            let config = broker_config::load(None, variables).unwrap().config;
            let error = Accounts::read(&config).unwrap_err().to_string();
            assert!(
                error.contains(".ada`: ") && error.contains(cause),
                "{error}"
            );
        }
    }
}
