//! What operators and their tools ask of a running broker over HTTP, below `/api/v5`.
//!
//! [`guard`] is all that the binary needs: it puts the control side's endpoint behind API keys ([`KeyRing`]) and adds the
//! paths of this crate. Each path is a function with its description beside it, from which the `OpenAPI` document
//! is made ([`document`]). What is asked goes to the shards as inquiries, a bounded part at a time, so that a list of a
//! million clients delays no message.
//!
//! Names and shapes are those that scripts in the field use already. A field that the broker does not know is left
//! out, never made up.
//!
//! Invariants: nothing but health checks, login and the dashboard's files answers without a key; whatever is refused has a code of the catalogue in `problem.rs`.
//!
//! Start with `router.rs`, then `clients.rs`.

#![allow(
    clippy::disallowed_methods,
    reason = "reads wall time, for keys that expire"
)]
#![allow(
    unused_qualifications,
    reason = "what describes parameters writes paths out"
)]

mod access;
mod accounts;
mod alarms;
mod archives;
mod arrivals;
mod audit;
mod bans;
mod bridges;
mod clients;
mod cluster;
mod configs;
mod delayed;
mod departures;
mod documents;
mod evacuation;
mod exhooks;
mod figures;
mod gateways;
mod guard;
mod input;
mod keys;
mod lines;
mod listeners;
mod listing;
mod live;
mod login;
mod messages;
mod monitor;
mod nodes;
mod pace;
mod places;
mod plugins;
mod problem;
mod publish;
mod reference;
mod retained;
mod router;
mod rule_engine;
mod rules;
mod schema_registry;
mod scopes;
mod slow;
mod subscriptions;
mod time;
mod tokens;
mod topic_metrics;
mod topics;
mod traces;
mod upkeep;
mod users;
mod watch;
mod why;
mod wishes;
mod witnesses;

pub use accounts::{AccountError, Accounts};
pub use configs::{ConfigOrigin, ConfigValue};
pub use guard::{ApiSettings, guard};
pub use keys::{KeyLine, KeyProblem, KeyRing, Keys, Role};
pub use live::LiveConfig;
pub use problem::ErrorCode;
pub use router::document;
pub use rules::{OwnRules, RuleRecord, is_rules_table};
pub use scopes::{Scope, Scopes};
pub use time::text as time_text;
pub use watch::packet_line;
