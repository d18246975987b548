//! Authentication and authorization on a shard: the policy interface, client identity and the ACL cache.

mod attributes;
mod authorizer;
mod builtin;
mod cache;
mod policy;
mod reason;
mod revoked_users;
mod stored_rules;
mod tls_suite;
mod transport_info;

pub use self::attributes::ClientAttributes;
pub(crate) use self::authorizer::{Authorizer, DeferringPolicy};
pub use self::builtin::{Closed, ExternalAccess, Open};
pub(crate) use self::policy::Granted;
pub use self::policy::{
    Access, AclAction, AclRequest, AclRules, AuthDecision, CredentialKind, Grant, Permission,
    Principal,
};
pub(crate) use self::reason::{DecisionCounts, DecisionReason};
pub use self::revoked_users::{RevokedUsers, UserKey};
pub(crate) use self::stored_rules::set_stored_rules;
pub use self::stored_rules::{LoadedRules, RuleChanges, StoredRules};
pub use self::tls_suite::TlsSuite;
pub(crate) use self::transport_info::PeerAddress;
pub use self::transport_info::{Certificate, PeerProcess, TransportInfo};

/// The policy version that marks "never authorized": see [`Access::acl_version`].
pub(crate) const NEVER_AUTHORIZED: u64 = 0;
