//! Who may connect and what clients may do.
//!
//! Text and data go in (rules, users, bans, keys), immutable snapshots come out: a [`Policy`], which
//! every shard holds and asks without lock or allocation, and a [`Chain`] of authenticators, whose
//! work takes time and is done on threads of its own. Nothing here reads a clock, a file or chance.
//!
//! Invariants: the first rule that fits decides; what a client calls itself is compared, never parsed,
//! so that no name widens a rule; what can't be decided is denied.
//!
//! Modules in import order: `acl`, `csv`, `credentials`, `backend`, `authn`, `policy`.
//! Start with `acl/rule.rs` for what a rule means, then `acl/index.rs` for how it is found.

mod acl;
mod authn;
mod backend;
mod credentials;
mod csv;
mod policy;

pub use acl::{
    AclRule, Actions, BanFilter, BannedBy, Bans, Condition, DynamicAcl, DynamicAclError,
    DynamicRule, Effect, Level, Names, NamesError, Pattern, PatternError, Placeholder, RuleError,
    RuleList, RuleOrigin, RuleScope, RuleSet, Translation, parse_rules, rules_of_emqx,
    rules_of_file, rules_of_mosquitto,
};
pub use authn::{
    Attempt, AttributeRules, Authenticator, BackoffSettings, Chain, Check, Checks, Expression,
    ExpressionError, FormulaError, Link, LoginBackoff, Passwords, Progress, ScramServer, Step,
    TokenSettings, Tokens, UserSource,
};
pub use backend::{
    Answer, Attributes, BackendId, BackendQuery, Breaker, Comparison, Dialect, Facts, HttpRequest,
    LdapFilter, LdapForm, LdapRequest, LdapTemplate, Method, MongoRequest, MongoTemplate,
    OnTimeout, Purpose, QueryError, QueryTemplate, RedisRequest, RedisTemplate, ReplyError,
    Request, RequestError, RequestForm, RequestTemplate, Row, SqlRequest, SqlTemplate, StoredUser,
    TemplateError, read_answer,
};
pub use credentials::{
    Algorithm, AuthContext, AuthRequest, HashError, HashForm, HashMemory, ImportedUser, KeyError,
    KeySet, Password, Refusal, ScramForm, ScramHash, Secret, TokenKey, User, UserImport, UserKey,
    UserProblem, Users, UsersError, can_be_user, hash_password, scram_password,
};
pub use csv::{Cells, Column, Table, TableRow, table_record};
pub use policy::{
    Anonymous, AuthzStep, DecisionReason, Excerpt, Policy, PolicyDiff, PolicySettings,
    PolicyTransition, Source,
};
