//! Authentication and authorization logic, without I/O.
//!
//! Rules, users, bans and keys are compiled into two immutable snapshots. Each shard evaluates a
//! [`Policy`] without locking or allocating. The [`Chain`] of authenticators is slower and runs on
//! worker threads. The caller supplies time, file contents and randomness.
//!
//! Invariants: the first matching rule decides; client-supplied names are compared, never parsed,
//! so they cannot widen a rule; an action that cannot be decided is denied.
//!
//! Modules in import order: `acl`, `csv`, `credentials`, `backend`, `authn`, `policy`. Start with
//! `acl/rule.rs` for rule semantics, then `acl/index.rs` for lookup.

mod acl;
mod authn;
mod backend;
mod credentials;
mod csv;
mod policy;

pub use acl::{
    AclRule, Actions, BanFilter, BanIndex, BannedBy, Bans, ClientRules, Condition, DynamicAcl,
    DynamicRule, Effect, Level, ListChange, Names, NamesError, ParsedRules, Pattern, PatternError,
    Placeholder, RuleError, RuleList, RuleOrigin, RuleScope, RuleSet, Shadowed, Translation,
    parse_rules, rules_of_emqx, rules_of_file, rules_of_mosquitto, shadowed_rules,
    with_pattern_guard,
};
pub use authn::{
    Attempt, AttributeRules, Authenticator, BackoffSettings, Chain, Check, Checks, ClaimAttribute,
    Decider, ExpectedLogin, Expression, ExpressionError, Fingerprint, FingerprintKey, FormulaError,
    IdToken, Link, LoginBackoff, MountAttributes, Passwords, Progress, Reservation, ScramServer,
    Step, TokenSettings, Tokens, UserSource,
};
pub use backend::{
    Answer, Attributes, BackendId, BackendQuery, Breaker, Comparison, Dialect, HttpRequest,
    LdapFilter, LdapRequest, LdapSettings, LdapTemplate, Method, MongoRequest, MongoTemplate,
    OnTimeout, Purpose, QueryError, QueryTemplate, RedisRequest, RedisTemplate, ReplyError,
    Request, RequestError, RequestSettings, RequestTemplate, Row, SqlRequest, SqlTemplate,
    StoredUser, TemplateError, TemplateValues, read_answer, read_form_answer,
};
pub use credentials::{
    Algorithm, AuthContext, AuthRequest, Decoy, HashError, HashMemory, HashSettings, ImportedUser,
    KeyError, KeySet, Password, PasswordCheck, Refusal, ScramHash, ScramSettings, Secret, TokenKey,
    User, UserImport, UserKey, UserProblem, Users, UsersError, hash_password, is_valid_username,
    scram_password,
};
pub use csv::{Cells, Column, ImportWarnings, Table, TableRow, table_record};
pub use policy::{
    Anonymous, AuthzStep, DecisionReason, Excerpt, Filtering, Policy, PolicyDiff, PolicySettings,
    PolicyTransition, Source, needs_rule,
};
