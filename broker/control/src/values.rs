//! The run-time changes as the cluster replicates them.

use broker_config::{Change, Changes, Scope};
use broker_consensus::{Entry, Values};

/// Converts run-time changes to replicated values, dropping whether each is for a node or a
/// cluster.
#[must_use]
pub fn values_of(changes: &Changes) -> Values {
    let entry = |(key, Change { value, by, at, .. })| (key, Entry { value, by, at });
    changes.0.clone().into_iter().map(entry).collect()
}

/// The inverse of [`values_of`] for [stored values](Changes::from_stored). It gives every change the same `scope`.
#[must_use]
pub fn changes_of(values: Values, scope: Scope) -> Changes {
    let change = |(key, Entry { value, by, at })| {
        (
            key,
            Change {
                value,
                by,
                at,
                scope,
            },
        )
    };
    Changes::from_stored(values.into_iter().map(change))
}
