//! The revoked users whose clients are still to be disconnected on this node.

use std::collections::BTreeSet;

use tokio::sync::watch;

/// A queue with one consumer, which takes all names at once.
#[derive(Debug, Default)]
pub(crate) struct Revocations(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    /// Bounded by the users that have existed: each name occurs once.
    names: BTreeSet<Box<str>>,
    /// How often names have been taken.
    taken: u64,
    /// How many of those batches have reached all sessions.
    applied: u64,
}

impl Revocations {
    /// Queues users. Logins must already see their change.
    pub(crate) fn add(&self, names: Vec<Box<str>>) {
        if !names.is_empty() {
            self.0.send_modify(|state| state.names.extend(names));
        }
    }

    /// Reports that the previous batch is applied, and waits for the next.
    pub(crate) async fn next_batch(&self) -> BTreeSet<Box<str>> {
        self.0.send_modify(|state| state.applied = state.taken);
        // Cannot fail: `self` owns the sender.
        _ = self.0.subscribe().wait_for(|it| !it.names.is_empty()).await;
        let mut names = BTreeSet::new();
        self.0.send_modify(|state| {
            names = core::mem::take(&mut state.names);
            state.taken += 1;
        });
        names
    }

    /// Waits until all names that were added before this call are applied.
    pub(crate) async fn until_applied(&self) {
        let batch = {
            let state = self.0.borrow();
            state.taken + u64::from(!state.names.is_empty())
        };
        _ = self.0.subscribe().wait_for(|it| it.applied >= batch).await;
    }
}
