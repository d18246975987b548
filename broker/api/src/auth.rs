//! API keys, dashboard accounts, tokens, scopes and rate limits.

mod accounts;
pub(crate) mod keys;
mod live;
mod namespace;
mod oidc;
mod rate_limit;
mod scopes;
mod tokens;
mod watch_slots;

pub(crate) use self::accounts::lockout::login_key;
pub(crate) use self::accounts::sso::{Identity, document_name};
pub use self::accounts::{AccountError, Accounts};
pub(crate) use self::accounts::{LINK_LIFETIME, Lockout, StoredKey, User, UserRole, random};
pub(crate) use self::keys::{
    Caller, GENERATED_SECRET_LENGTH, HASH_PREFIX, basic_credentials, hash,
};
pub use self::keys::{KeyError, KeyLine, KeyRing, Keys, Role};
pub use self::live::LiveConfig;
pub(crate) use self::namespace::Namespace;
pub(crate) use self::oidc::{Provider, SsoRequest};
pub(crate) use self::rate_limit::RateLimiter;
pub(crate) use self::scopes::RequiredScope;
pub use self::scopes::{Scope, Scopes};
pub(crate) use self::tokens::{TOKEN_IDLE_TIMEOUT, Tokens};
pub(crate) use self::watch_slots::{WatchSlot, WatchSlots};
