//! Tests of whole engines without a store.

/// Whether the brokers of the tests have a store.
const STORED: bool = false;

mod access_counters;
mod acl;
mod acl_cache;
mod acl_recheck;
mod addresses;
mod admin_queries;
mod admin_subscriptions;
mod batches;
mod bursts;
pub(crate) mod clients;
mod connecting;
mod delivery_rates;
mod denials;
mod diagnostics;
mod enhanced_auth;
mod extensions;
mod fast_path;
mod flapping;
mod grants;
mod group_backlog;
pub(crate) mod harness;
mod hooks;
mod limits;
mod listeners;
mod live_settings;
mod long_work;
mod members;
mod mounts;
mod multi_stream;
mod overlapping;
mod overloads;
mod packet_trace;
mod parking;
mod publishing;
mod rates;
mod real_clients;
mod resume_acl;
mod rule_chains;
mod rules;
mod sessions;
mod shutdown;
mod subscribing;
mod unread_responses;
mod window;
