//! What operators and their tools ask of a running broker over HTTP, below `/api/v5`.
//!
//! [`guard`] is all that the binary needs: it puts the control side's endpoint behind API keys ([`KeyRing`]) and adds the
//! paths of this crate. Each path is a function with its description beside it, from which the `OpenAPI` document
//! is made ([`document`]). What is asked goes to the shards as queries, a bounded part at a time, so that a list of a
//! million clients delays no message.
//!
//! Names and shapes are those that scripts in the field use already. A field that the broker does not know is left
//! out, never made up.
//!
//! Invariants: nothing but health checks, login and the dashboard's files answers without a key; whatever is refused has a code of the catalogue in `request/error.rs`.
//!
//! Modules in import order: `request`, `auth`, `audit`, `cluster`, `middleware`, `routes`, `router`. Start with `router.rs`, then
//! `routes/clients.rs`.

#![allow(
    clippy::disallowed_methods,
    reason = "reads wall time, for keys that expire"
)]
#![allow(
    unused_qualifications,
    reason = "what describes parameters writes paths out"
)]

mod audit;
mod auth;
mod cluster;
mod middleware;
mod request;
mod router;
mod routes;

pub use auth::{
    AccountError, Accounts, KeyLine, KeyProblem, KeyRing, Keys, LiveConfig, Role, Scope, Scopes,
};
pub use middleware::ApiSettings;
pub use request::ErrorCode;
pub use request::time::text as time_text;
pub use router::{document, guard};
pub use routes::access::acl::{OwnRules, RuleRecord, is_rules_table};
pub use routes::monitoring::watch::packet_line;
pub use routes::node::configs::{ConfigOrigin, ConfigValue};
