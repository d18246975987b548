//! Drops the messages of a batch that their receivers have already acknowledged.

use store_model::{Enqueue, Operation};

/// Drops the buffer entries that their actions have confirmed, and returns their number.
pub(super) fn drop_confirmed_entries(operations: &mut Vec<Operation>) -> u64 {
    let before = operations.len();
    operations.retain(|it| !matches!(it, Operation::Append(entry) if entry.needs_no_store()));
    (before - operations.len()) as u64
}

/// Drops each message together with the removals of all its entries, and returns the number of such messages.
///
/// The store's content stays the same, because a batch is atomic and no entry is written twice. A replicated entry stays,
/// so that a leader without a majority acknowledges nothing.
pub(super) fn drop_removed_entries(operations: &mut Vec<Operation>) -> u64 {
    let Some(oldest) = operations.iter().find_map(added).map(|it| it.number) else {
        return 0;
    };
    let removal = |(index, operation): (usize, &Operation)| {
        let Operation::Remove(place) = operation else {
            return None;
        };
        let entry = (place.number, place.session, place.priority);
        (place.number >= oldest).then_some((entry, index))
    };
    let mut removals: Vec<_> = operations.iter().enumerate().filter_map(removal).collect();
    if removals.is_empty() {
        return 0;
    }
    removals.sort_unstable();
    let (mut is_kept, mut dropped) = (vec![true; operations.len()], 0);
    for (index, operation) in operations.iter().enumerate() {
        let Some(enqueue) = added(operation) else {
            continue;
        };
        let removed_at = enqueue.entries.iter().map(|entry| {
            let entry = (enqueue.number, entry.session, entry.priority);
            let found = removals.binary_search_by_key(&entry, |it| it.0);
            Some(removals[found.ok()?].1).filter(|at| *at > index)
        });
        if removed_at.clone().all(|it| it.is_some()) {
            removed_at
                .flatten()
                .chain([index])
                .for_each(|it| is_kept[it] = false);
            dropped += 1;
        }
    }
    let mut is_kept = is_kept.into_iter();
    operations.retain(|_| is_kept.next() == Some(true));
    dropped
}

/// The message that the operation adds, if it does nothing else.
fn added(operation: &Operation) -> Option<&Enqueue> {
    let Operation::Enqueue(enqueue) = operation else {
        return None;
    };
    let is_local = enqueue
        .entries
        .iter()
        .all(|it| it.session.partition().is_none());
    (is_local && enqueue.receipt.is_none() && !enqueue.entries.is_empty()).then_some(enqueue)
}
