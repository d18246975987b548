//! Whole engines, driven by hand: packets in, packets out.

/// Whether the brokers of the tests have a store.
const STORED: bool = false;

mod addresses;
mod batches;
mod clients;
mod connecting;
mod denials;
mod dividing;
mod editions;
mod exchanges;
mod extensions;
mod fast_path;
mod flapping;
mod grants;
mod greedy;
mod grounds;
mod group_backlog;
mod harness;
mod hooks;
mod inheriting;
mod inquiries;
mod limits;
mod listeners;
mod long_work;
mod members;
mod mounts;
mod overlapping;
mod overloads;
mod paces;
mod publishing;
mod rates;
mod real_clients;
mod reviewing;
mod rights;
mod rule_chains;
mod rules;
mod runs;
mod sessions;
mod stopping;
mod subscribing;
mod troubles;
mod waiting;
mod watching;
mod window;
mod wishes;
