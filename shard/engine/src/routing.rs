//! Where a message goes: subscriptions, interest, cached routes and the rings to other shards.

mod budget;
mod envelope;
mod receivers;
mod requests;
mod rings;
mod router;

pub(crate) use self::budget::{EntryRest, MatchBudget, Written};
pub(crate) use self::envelope::{DeliveryOptions, Encoded, Envelope, index};
pub(crate) use self::receivers::Receivers;
pub(crate) use self::requests::{PinnedRoute, Request, Resolving, ResolvingKey, RouteWaiter};
pub(crate) use self::rings::Rings;
pub(crate) use self::router::Router;
