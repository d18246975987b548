//! Where a message goes: subscriptions, interest, cached routes and the rings to other shards.

mod envelope;
mod requests;
mod rings;

pub(crate) use self::envelope::{DeliveryOptions, Encoded, Envelope, index};
pub(crate) use self::requests::{
    PinnedRoute, Request, Requests, Resolving, ResolvingKey, RouteWaiter,
};
pub(crate) use self::rings::Rings;
