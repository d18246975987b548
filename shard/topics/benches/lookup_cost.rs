//! Topic lookups for external instruction counting, as in `perf gate`.
//!
//! Runs the given number of lookups and prints how many had the expected result.
//!
//! `cargo run --release -p shard-topics --example lookup_cost -- WHAT COUNT`, where `WHAT` is
//!
//! | | |
//! | --- | --- |
//! | `exact`, `wildcard` | a look-up in a shard's own index |
//! | `cached` | the same for topics whose route is known, on one of two shards |
//! | `new`, `known` | the route of a topic that is not in the cache, or is, in a cluster without others |
//! | `new-among-nodes`, `known-among-nodes` | the same with the filters of 20 other nodes |
#![expect(clippy::print_stdout, reason = "a program, not a library")]

#[path = "lookup/filters.rs"]
mod filters;
#[path = "lookup/nodes.rs"]
mod nodes;

use std::hint::black_box;
use std::sync::Arc;

use filters::{SEED, index, key, topic, wildcards};
use shard_topics::{
    FilterId, Interest, Lookup, Mark, Route, RouteCache, RouteCacheLimits, RouteVersions,
};
use wire_message::{FilterRef, ShardId};

/// Topics that are subscribed to.
const TOPICS: usize = 3_000;

/// Topics looked up, the same ones again and again.
const LOOKED_UP: usize = 1_000;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let what = arguments.next().unwrap_or_else(|| "exact".to_owned());
    let count = arguments.next().and_then(|text| text.parse().ok());
    let count: usize = count.unwrap_or(1_000);
    let topics: Vec<String> = (0..LOOKED_UP).map(topic).collect();
    let topics = || topics.iter().map(String::as_str).cycle();
    // An uncounted warm-up pass grows the tables and fills the caches.
    let topics = topics().take(LOOKED_UP).chain(topics().take(count));
    let found = match what.as_str() {
        "exact" => in_index((0..TOPICS).map(topic), topics, 1),
        "wildcard" => in_index((0..TOPICS).flat_map(wildcards), topics, 3),
        "cached" => in_cache(topics),
        // Each topic evicts the previous one.
        "new" => in_cluster(topics, 0, 1),
        "new-among-nodes" => in_cluster(topics, nodes::NODES, 1),
        "known" => in_cluster(topics, 0, 2 * LOOKED_UP),
        "known-among-nodes" => in_cluster(topics, nodes::NODES, 2 * LOOKED_UP),
        _ => unreachable!("the head of this file says what there is"),
    };
    println!("{found} look-ups");
}

/// Look-ups with `hits` filters each.
fn in_index<'a>(
    filters: impl Iterator<Item = String>,
    topics: impl Iterator<Item = &'a str>,
    hits: usize,
) -> usize {
    let index = index(filters);
    let mut matches: Vec<FilterId> = Vec::new();
    let found = topics.filter(|topic| {
        matches.clear();
        index.lookup(key(topic), &mut matches);
        black_box(&matches).len() == hits
    });
    found.count()
}

/// Lookups that hit the route cache, except for the first of each topic.
fn in_cache<'a>(topics: impl Iterator<Item = &'a str>) -> usize {
    let index = index((0..TOPICS).map(topic));
    let versions = Arc::new(RouteVersions::new(2));
    let interest = Interest::new(ShardId(0), SEED, Arc::clone(&versions));
    let limits = RouteCacheLimits {
        entries_max: 2 * LOOKED_UP,
        bytes_max: usize::MAX,
    };
    let mut cache = RouteCache::new(SEED, limits);
    let found =
        topics.filter(
            |topic| match cache.lookup(key(topic), &versions, &interest, &index) {
                Lookup::Known { local, .. } => black_box(local).len() == 1,
                Lookup::Ask(mut pending) => {
                    pending.merge(ShardId(1), Route::default());
                    cache.store(key(topic), pending, &index);
                    false
                }
            },
        );
    found.count()
}

/// Routes of topics with one local and one remote subscriber. All nodes have the same kinds of
/// filters.
fn in_cluster<'a>(topics: impl Iterator<Item = &'a str>, nodes: u8, entries_max: usize) -> usize {
    let filters = || (0..TOPICS).map(topic).chain([nodes::alarms(nodes::NODES)]);
    let index = index(filters());
    let versions = Arc::new(RouteVersions::in_cluster(1));
    let mut interest = Interest::new(ShardId(0), SEED, Arc::clone(&versions));
    for filter in filters() {
        let filter = FilterRef::new(&filter).expect("made as a filter");
        interest.add(filter, ShardId(0), Mark::Transient);
    }
    nodes::join(&mut interest, nodes, TOPICS);
    let limits = RouteCacheLimits {
        entries_max,
        bytes_max: usize::MAX,
    };
    let mut cache = RouteCache::new(SEED, limits);
    let subscribed_peers = 1 + usize::from(nodes > 0);
    let found =
        topics.filter(
            |topic| match cache.lookup(key(topic), &versions, &interest, &index) {
                Lookup::Known { route, local } => {
                    black_box(local).len() == 1 && black_box(route).shards.len() == subscribed_peers
                }
                Lookup::Ask(_) => false,
            },
        );
    found.count()
}
