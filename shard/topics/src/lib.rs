//! The data structures of topic routing, without I/O, clock or randomness.
//!
//! - [`Index`]: the subscriptions of this shard's own sessions, from a topic to subscribers.
//! - [`Interest`]: the slice of all filters that this shard owns, from a topic to shards.
//! - [`RouteVersions`]: the shared counters that invalidate cached routes, and a summary of each bucket.
//! - [`RouteCache`]: this shard's resolved routes, valid while their versions are unchanged.
//! - [`PrefixCache`]: copies of other shards' wildcard filters, which resolve most misses of a large fleet.
//! - [`Retained`]: the retained messages of the topics that this shard owns.
//! - [`Strategy`]: how one member of a shared subscription is picked.
//!
//! A filter's *key* is its text up to the first wildcard; the key's hash decides the owner and the
//! counter ([`TopicKey`], [`filter_key`]). Hash collisions cost time or a wasted hop, never a
//! message: whatever is delivered was matched against the filter's text.

mod bits;
mod bucket;
mod buckets;
mod exclusive;
mod filter_set;
mod filters;
mod group;
mod index;
mod interest;
mod pending;
mod pool;
mod prefix_cache;
mod query;
mod retained;
mod route;
mod route_cache;
mod route_versions;
mod strategy;
mod subscribers;
mod subscription;
mod summary;
mod table;
mod topic_key;
mod versions;

pub use bucket::{BUCKETS, Bucket, DEPTH_MAX};
pub use exclusive::Holder;
pub use filter_set::FilterSet;
pub use filters::FilterId;
pub use group::{Group, GroupId, Member};
pub use index::{Entry, Index, Subscribed, SubscriptionId, Unsubscribed, group_hash};
pub use interest::{
    Interest, InterestChange, LEADERLESS_GROUP, Leaderless, Mark, PLACEHOLDER_PREFIX, Presence,
    ScanPosition, node_shard,
};
pub use pending::PendingRoute;
pub use prefix_cache::PrefixCache;
pub use query::RouteQuery;
pub use retained::{
    Branch, BranchQuery, Branches, Retained, RetainedCursor, RetainedFull, RetainedLimits,
};
pub use route::{GroupRoute, GroupRoutes, GroupShard, Route};
pub use route_cache::{Current, Local, Lookup, Prefetch, RouteCache, RouteCacheLimits};
pub use route_versions::{DepthSet, RouteVersions};
pub use strategy::{Cursors, Pick, Strategy};
pub use subscription::{RetainHandling, SessionIndex, Subscriber, Subscription};
pub use topic_key::{FilterKey, TopicKey, filter_key};
