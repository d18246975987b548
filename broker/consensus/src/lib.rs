//! The replicated configuration: a map of keys to values with a version and a history.
//!
//! A [`Consensus`] is one member of one Raft group. A change is a [`Proposal`] that names the version it was validated against, and
//! is refused if that is no longer the latest. Members find each other through their [`Host`]: when two groups meet, the members of
//! the lower-ranking one join the other (`discovery.rs`), and the leader keeps the voters in line with the cluster (`voters.rs`).
//!
//! With replicated sessions, the group also holds the partition map (`map.rs`), and its leader is the controller.
//!
//! Terms: a *core* node may vote, and a *replicant* is always a learner. To *found* a group is to
//! bootstrap it with one voter. A *lineage* is the random ID of a configuration history, which a
//! recovered group keeps. A *roster* is a Raft membership.
//!
//! Invariants: within a group, the version of a member never decreases. A member that loses or replaces its files takes a new Raft
//! ID, so no ID ever forgets a vote or an entry.

#![allow(clippy::disallowed_methods, reason = "stores the log in files")]

mod consensus;
mod discovery;
#[cfg(test)]
mod golden_tests;
mod group;
mod host;
pub mod limits;
mod map;
mod network;
mod raft;
mod state;
mod store;
mod tick;
mod voters;

use raft::{Raft, Types};

pub use consensus::{Applied, Consensus, Overview, ProposeError, Settings, Unavailable};
pub use host::{Host, Peer};
pub use map::{CommittedMap, MapId, MapSettings, Parent, Report};
pub use state::{Entry, Proposal, Revision, State, Values};
pub use store::{edit_backup, read_backup};
pub use tick::{TICK, next_tick};
