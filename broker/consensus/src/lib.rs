//! The replicated configuration: a map of keys to values with a version and a history.
//!
//! A [`Consensus`] is one member of one Raft group. A change is a [`Proposal`] that names the version it was validated against, and
//! is refused if that is no longer the latest. Members find each other through their [`Host`]: when two groups meet, the members of
//! the lower-ranking one join the other (`discovery.rs`), and the leader keeps the voters in line with the cluster (`voters.rs`).
//!
//! Invariants: within a group, the version of a member never decreases. A member that loses or replaces its files takes a new Raft
//! ID, so no ID ever forgets a vote or an entry.

#![allow(clippy::disallowed_methods, reason = "stores the log in files")]

mod consensus;
mod discovery;
mod group;
mod host;
pub mod limits;
mod network;
mod state;
mod store;
mod voters;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use consensus::{Applied, Consensus, Overview, ProposeError, Settings, Unavailable};
pub use host::{Host, Peer};
pub use state::{Entry, Proposal, Revision, State, Values};

openraft::declare_raft_types!(
    /// The response to a proposal is the version that it made, or `None` if it was outdated.
    pub(crate) Types: D = Proposal, R = Option<u64>, Node = group::Member
);

type Raft = openraft::Raft<Types, store::StateMachine>;

/// A poisoned lock is used as it is: no critical section here can leave its data half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
