//! Where a message goes: subscriptions, interest, cached routes and the rings to other shards.

mod budget;
mod envelope;
mod filters;
mod receivers;
mod requests;
mod rings;
mod router;

pub(crate) use self::budget::{EntryRest, MatchBudget, Written};
pub(crate) use self::envelope::{DeliveryOptions, Encoded, Envelope, index};
pub(crate) use self::filters::{counts_as_wildcard, is_system, presence, text_as_indexed, text_of};
pub(crate) use self::receivers::Receivers;
pub(crate) use self::requests::{PinnedRoute, Request, Resolving, ResolvingKey, RouteWaiter};
pub(crate) use self::rings::Rings;
pub(crate) use self::router::Router;

/// Whether a group is reserved for the placeholders of suspended partitions. No client joins it, and no message is sent to it.
pub(crate) fn is_placeholder(group: &str) -> bool {
    group.starts_with(shard_topics::PLACEHOLDER_PREFIX)
}
