//! Authentication and authorization: the access chain, its worker pools, and the dynamic users, bans and rules.

mod authenticate;
mod authorize;
mod chain;
mod denials;
mod dry_run;
mod dynamic;
mod hooks;
mod providers;
mod tenants;

pub(crate) use self::authenticate::{AuthCounters, AuthWorkers};
pub use self::authenticate::{AuthSettings, AuthStats};
pub(crate) use self::authorize::{AuthzJob, ExternalAuthorizer};
pub use self::chain::AccessChain;
pub use self::denials::DenialEvent;
pub(crate) use self::denials::{Denials, deciding_rule};
pub use self::dry_run::LoginOutcome;
pub(crate) use self::dynamic::{Affected, ChangeLogId, Cursor, LwwMap, RemoteChanges};
pub use self::dynamic::{
    Ban, BanError, BanStore, DynamicAccess, JoinGate, OnExisting, RuleStore, RuleTexts,
    RulesChange, RulesDifference, RulesError, Secret, UserChange, UserStore,
};
pub use self::dynamic::{TenantError, TenantRecord, TenantState, TenantStore, TenantUsage};
pub(crate) use self::hooks::is_unmatched;
pub use self::hooks::{AccessHooks, Decision, HookOutcome};
pub use self::providers::{Provider, ProviderStats, Providers, Rates};
pub use self::tenants::Tenants;
