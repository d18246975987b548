//! Who may connect and what clients may do.
//!
//! Text and data go in (rules, users, bans, keys), immutable snapshots come out: a [`Policy`], which
//! every shard holds and asks without lock or allocation, and a [`Chain`] of authenticators, whose
//! work takes time and is done on threads of its own. Nothing here reads a clock, a file or chance.
//!
//! Invariants: the first rule that fits decides; what a client calls itself is compared, never parsed,
//! so that no name widens a rule; what can't be decided is denied.
//!
//! Start with `rule.rs` for what a rule means, then `index.rs` for how it is found.

mod amendment;
mod attributes;
mod backend;
mod bans;
mod chain;
mod claims;
mod expression;
mod import;
mod index;
mod names;
mod newcomer;
mod password;
mod pattern;
mod penalties;
mod policy;
mod record;
mod rule;
mod rulebook;
mod rules;
mod scram;
mod syntax;
mod table;
mod token;
mod users;

pub use amendment::{Amendment, Told};
pub use attributes::{AttributeRules, FormulaError};
pub use backend::{
    Answer, Attributes, BackendId, Breaker, Comparison, Dialect, Facts, HashForm, HttpRequest,
    Inquiry, LdapFilter, LdapForm, LdapRequest, LdapTemplate, Method, MongoRequest, MongoTemplate,
    Purpose, QuestionError, QuestionTemplate, RedisRequest, RedisTemplate, ReplyError, Request,
    RequestError, RequestForm, RequestTemplate, Row, Silence, SqlRequest, SqlTemplate, StoredUser,
    TemplateError, read_answer,
};
pub use bans::{BannedBy, Bans, Barred};
pub use chain::{
    Authenticator, Chain, Check, Checks, Guest, Link, Moment, Passwords, Progress, Refusal, Roster,
    ScramServer, Step,
};
pub use expression::{Expression, ExpressionError};
pub use import::{Translation, rules_of_emqx, rules_of_mosquitto};
pub use names::{Names, NamesError};
pub use newcomer::{Newcomer, NewcomersFile, Secret};
pub use password::{HashError, HashMemory, Password, hash_password};
pub use pattern::{Level, Pattern, PatternError, Placeholder};
pub use penalties::{Attempt, Penalties, PenaltySettings};
pub use policy::{Anonymous, Ground, Policy, PolicySettings, Right, Source, Succession};
pub use rule::{Actions, Condition, Effect, Rule, RuleOrigin};
pub use rulebook::{BookRule, RuleList, Rulebook, RulebookError, Whose};
pub use rules::RuleSet;
pub use scram::{ScramForm, ScramHash, scram_password};
pub use syntax::{RuleError, parse_rules, rules_of_file};
pub use table::{Cells, Column, Table, TableRow, table_record};
pub use token::{Algorithm, KeyError, KeySet, TokenKey, TokenSettings, Tokens};
pub use users::{User, UserKey, UserProblem, Users, UsersError, can_be_user};
