//! The same tests as without a store, with one: it must not show. And those that are about it.

/// Whether the brokers of the tests have a store.
const STORED: bool = true;

mod addresses;
mod batches;
mod clients;
mod cluster;
mod connecting;
mod delays;
mod denials;
mod dividing;
mod editions;
mod exchanges;
mod extensions;
mod flapping;
mod grants;
mod greedy;
mod grounds;
mod group_backlog;
mod harness;
mod inheriting;
mod inquiries;
mod limits;
mod members;
mod mounts;
mod overlapping;
mod overloads;
mod paces;
mod publishing;
mod queue_limits;
mod rates;
mod real_clients;
mod reviewing;
mod rights;
mod rules;
mod runs;
mod sessions;
mod stored;
mod stored_promises;
mod stored_queue;
mod stored_quota;
mod subscribing;
mod troubles;
mod waiting;
mod watching;
mod wills;
mod wishes;
