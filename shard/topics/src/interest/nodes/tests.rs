//! Tests of the interest exchange and the resulting routes.

use std::sync::Arc;

use cluster_link::interest::{Announcer, FilterScan};
use wire_message::{Seed, ShardSet, ShareGroup, TopicRef};

use super::*;
use crate::{
    Mark, PendingRoute, PrefixCache, Presence, Route, RouteQuery, RouteVersions, TopicKey,
    node_shard,
};

const SEED: Seed = Seed(5);
const PEER: Peer = Peer(2);

/// The shards of a node, and their versions.
struct Node {
    shards: Vec<Interest>,
    versions: Arc<RouteVersions>,
}

impl Node {
    fn new(shards: u8) -> Self {
        let versions = Arc::new(RouteVersions::in_cluster(shards.into()));
        let shard = |shard| Interest::new(ShardId(shard), SEED, Arc::clone(&versions));
        Self {
            shards: (0..shards).map(shard).collect(),
            versions,
        }
    }

    fn with_marks(shards: u8) -> Self {
        let mut node = Self::new(shards);
        node.shards.iter_mut().for_each(Interest::announce_marks);
        node
    }

    /// The shards that hold a filter.
    fn owners(&mut self, filter: &str) -> impl Iterator<Item = &mut Interest> {
        let filter = FilterRef::new(filter).expect("valid");
        let owner = filter_key(filter, SEED).owner(self.shards.len());
        let shards = self.shards.iter_mut();
        shards.filter(move |shard| owner.is_none_or(|owner| owner == shard.shard()))
    }

    fn subscribe(&mut self, filter: &str) {
        for owner in self.owners(filter) {
            let filter = FilterRef::new(filter).expect("valid");
            owner.add(filter, ShardId(0), Mark::Transient);
        }
    }

    fn unsubscribe(&mut self, filter: &str) {
        for owner in self.owners(filter) {
            let filter = FilterRef::new(filter).expect("valid");
            owner.remove(filter, ShardId(0), Mark::Transient);
        }
    }

    /// The whole route of a topic, as shard 0 learns it.
    fn route(&self, topic: &str) -> Route {
        let key = TopicKey::new(TopicRef::new(topic).expect("valid"), SEED);
        let mut pending = PendingRoute::new(key, SEED, &self.versions, &self.shards[0]);
        for owner in pending.owners().iter() {
            pending.merge(owner, self.shards[owner.index()].answer(key));
        }
        pending.route().clone()
    }

    /// Routes 4,000 devices' topics with the cache of a shard that does not own `fleet`, and compares each route with
    /// that of the owners. Returns the number of queries to the busiest shard.
    fn route_fleet(&self, cache: &mut PrefixCache) -> usize {
        let owner = Bucket::of(SEED.hash(b"fleet")).owner(self.shards.len());
        let (here, mut queries) = (&self.shards[owner.index() ^ 1], vec![0; self.shards.len()]);
        let sorted = |route: &Route| {
            let mut groups = route.groups.to_vec();
            groups.sort_by_key(|it| it.hash);
            (route.shards, route.persistent, groups)
        };
        for device in 0..4_000 {
            let topic = format!("fleet/{device}/{}", ["state", "alarm", "cmd/x"][device % 3]);
            let key = TopicKey::new(TopicRef::new(&topic).expect("valid"), SEED);
            let mut pending = PendingRoute::new(key, SEED, &self.versions, here);
            cache.answer(key, &mut pending, here);
            for owner in pending.owners().iter() {
                let mut query = RouteQuery::default();
                cache.count_query(key, owner, &mut query, here);
                query.answer(&self.shards[owner.index()]);
                cache.store(&mut query);
                pending.merge(owner, self.shards[owner.index()].answer(key));
                queries[owner.index()] += 1;
            }
            assert_eq!(
                sorted(pending.route()),
                sorted(&self.route(&topic)),
                "{topic}"
            );
        }
        queries.into_iter().max().expect("there are shards")
    }
}

/// Sends all interest of `from` to every shard of `to`.
fn announce_all(from: &Node, to: &mut Node) {
    let receivers = to.shards.len();
    for receiver in &mut to.shards {
        receiver.open_peer(PEER, from.shards.len());
        for sender in &from.shards {
            let is_theirs = |key: FilterKey| {
                let owner = key.owner(receivers);
                owner.is_none_or(|owner| owner == receiver.shard())
            };
            let (mut announcer, mut filters) = (Announcer::default(), FilterScan::new(u64::MAX));
            let mut next = Some(ScanPosition::FIRST);
            while let Some(place) = next {
                next = sender.walk(place, |key, interest_entry| {
                    if is_theirs(key) {
                        announcer.learn(&interest_entry);
                        filters.take(interest_entry);
                    }
                });
            }
            let repair = Repair {
                parts: filters.parts(u64::MAX),
                ..announcer.summary()
            };
            assert!(!receiver.apply_repair(PEER, sender.shard(), &repair));
        }
    }
}

#[test]
fn a_node_is_in_the_route_of_what_its_sessions_want() {
    for (there, here) in [(1, 1), (3, 1), (2, 4)] {
        let (mut from, mut to) = (Node::new(there), Node::new(here));
        for filter in ["a/b", "c/+/d", "e/f/#", "+/g"] {
            from.subscribe(filter);
        }
        from.subscribe("gone");
        from.unsubscribe("gone");
        announce_all(&from, &mut to);
        let node = node_shard(PEER, here.into());
        for topic in ["a/b", "c/x/d", "e/f", "e/f/1/2", "x/g"] {
            let route = to.route(topic);
            assert!(route.shards.is_only(node), "{topic}");
            assert!(route.persistent.is_only(node), "{topic}");
        }
        for topic in ["a", "gone", "c/d", "$SYS/g"] {
            assert!(to.route(topic).is_empty(), "{topic}");
        }
    }
}

#[test]
fn a_node_is_named_for_the_very_filters_that_it_wants() {
    let (mut from, mut to) = (Node::new(2), Node::new(3));
    for filter in ["a/b", "c/+/d", "+/g", "e/#"] {
        from.subscribe(filter);
    }
    let (group, shared) = (ShareGroup::new("g"), FilterRef::new("s/t"));
    let (group, shared) = (group.expect("valid"), shared.expect("valid"));
    for owner in from.owners("s/t") {
        owner.join(group, shared, ShardId(0), Presence::Online, Mark::Transient);
    }
    announce_all(&from, &mut to);
    for (text, is_wanted) in [
        ("a/b", true),
        ("c/+/d", true),
        ("+/g", true),
        ("$share/g/s/t", true),
        ("e/#", true),
        ("e/f/#", false),
        ("s/t", false),
        ("$share/h/s/t", false),
        ("c/x/d", false),
        ("c/+", false),
        ("a", false),
    ] {
        let target = FilterTarget::parse(text).expect("valid");
        let shards = to.shards.iter().map(|shard| shard.interested_peers(target));
        let peers: Vec<_> = shards.flat_map(PeerSet::iter).collect();
        assert_eq!(peers.contains(&PEER), is_wanted, "{text}: {peers:?}");
        assert!(from.shards[0].interested_peers(target).is_empty());
    }
}

#[test]
fn a_change_is_announced_once_per_filter() {
    let mut node = Node::new(1);
    node.subscribe("before");
    node.shards[0].open_peer(PEER, 1);
    assert!(node.shards[0].take_changes().is_empty());
    for filter in ["a", "a/+"] {
        node.subscribe(filter);
        node.subscribe(filter);
        assert_eq!(node.shards[0].take_changes().len(), 1, "{filter}");
        node.unsubscribe(filter);
        assert!(node.shards[0].take_changes().is_empty(), "{filter}");
        node.unsubscribe(filter);
        let changes = node.shards[0].take_changes();
        assert!(changes.len() == 1 && !changes[0].is_wanted, "{filter}");
    }
}

#[test]
fn a_shared_subscription_has_members_on_several_nodes() {
    let (mut from, mut to) = (Node::new(2), Node::new(2));
    for filter in ["s/+", "#"] {
        let parsed = FilterRef::new(filter).expect("valid");
        let group = ShareGroup::new("g").expect("valid");
        for node in [&mut from, &mut to] {
            for owner in node.owners(filter) {
                owner.join(group, parsed, ShardId(1), Presence::Online, Mark::Transient);
            }
        }
    }
    announce_all(&from, &mut to);
    let route = to.route("s/1");
    assert_eq!(route.groups.len(), 2, "each group once: {route:?}");
    for group in route.groups.iter() {
        let shards = group.shards.iter().map(|shard| shard.shard);
        assert!(shards.eq([ShardId(1), node_shard(PEER, 2)]));
    }
}

#[test]
fn a_change_on_another_node_makes_routes_stale() {
    let mut node = Node::new(2);
    for shard in &mut node.shards {
        shard.open_peer(PEER, 1);
        shard.apply_repair(PEER, ShardId(0), &Announcer::default().summary());
    }
    let topic = TopicKey::new(TopicRef::new("a/b").expect("valid"), SEED);
    let owner = topic.owner(2).index();
    let before = node.versions.load(topic.bucket());
    let mut announcer = Announcer::default();
    announcer.change(true, InterestEntry::Exact(truncate_hash(topic.hash())));
    let delta = announcer.flush().expect("something changed");
    assert!(!node.shards[owner].apply_delta(PEER, ShardId(0), &delta));
    assert_ne!(node.versions.load(topic.bucket()), before);
    assert!(node.route("a/b").shards.contains(node_shard(PEER, 2)));
}

#[test]
fn a_node_announces_its_member_counts() {
    let group = ShareGroup::new("g").expect("valid");
    for filter in ["s/t", "+/t"] {
        let (mut from, mut to) = (Node::new(1), Node::new(1));
        let parsed = FilterRef::new(filter).expect("valid");
        for _ in 0..3 {
            from.shards[0].join(group, parsed, ShardId(0), Presence::Online, Mark::Transient);
        }
        announce_all(&from, &mut to);
        let members = |to: &Node| {
            let route = to.route("s/t");
            let shards = route.groups.iter().flat_map(|group| &group.shards);
            let members = shards.map(|members| (members.online, members.offline));
            members.collect::<Vec<_>>()
        };
        assert_eq!(members(&to), [(3, 0)], "{filter}");
        from.shards[0].open_peer(PEER, 1);
        for (expected, count) in [((2, 0), 2), ((1, 0), 1), ((0, 3), 1)] {
            from.shards[0].present(group, parsed, ShardId(0), Presence::Offline);
            let changes = from.shards[0].take_changes();
            assert_eq!(changes.len(), count, "{filter}: {changes:?}");
            let version = to.shards[0]
                .repair_request(PEER, ShardId(0))
                .map(|it| it.version);
            let changes = changes
                .into_iter()
                .map(|it| (it.is_wanted, it.interest_entry));
            let delta = Delta {
                version: version.unwrap_or_default() + 1,
                changes: changes.collect(),
            };
            assert!(!to.shards[0].apply_delta(PEER, ShardId(0), &delta));
            assert_eq!(members(&to), [expected], "{filter}");
        }
    }
}

#[test]
fn a_repair_marks_only_the_filters_of_persistent_sessions() {
    for (there, here) in [(1, 1), (3, 1), (2, 4)] {
        let (mut from, mut to) = (Node::with_marks(there), Node::with_marks(here));
        from.subscribe("#");
        for filter in ["a/b", "c/+", "+/d"] {
            let parsed = FilterRef::new(filter).expect("valid");
            for owner in from.owners(filter) {
                owner.add(parsed, ShardId(0), Mark::Persistent);
            }
        }
        from.subscribe("e/f");
        from.subscribe("e/+");
        announce_all(&from, &mut to);
        let node = node_shard(PEER, here.into());
        for topic in ["a/b", "c/x", "x/d", "e/f"] {
            let route = to.route(topic);
            assert!(route.shards.is_only(node) && route.groups.is_empty());
            assert_eq!(route.persistent.contains(node), topic != "e/f", "{topic}");
        }
        for shard in &mut to.shards {
            shard.restart_peer(PEER);
        }
        assert!(to.route("e/f").persistent.is_only(node), "not in sync");
        assert!(to.route("$SYS/x").persistent.is_empty());
    }
}

#[test]
fn deltas_mark_a_filter_from_its_first_persistent_session_to_its_last() {
    for filter in ["a/b", "a/+", "a/#", "a/b/#", "#"] {
        let (mut from, mut to) = (Node::with_marks(1), Node::with_marks(1));
        announce_all(&from, &mut to);
        let (sender, mut announcer) = (&mut from.shards[0], Announcer::default());
        sender.open_peer(PEER, 1);
        let parsed = FilterRef::new(filter).expect("valid");
        for (is_added, shard, mark, expected) in [
            (true, 0, Mark::Transient, (1, 0)),
            (true, 0, Mark::Persistent, (1, 1)),
            (true, 1, Mark::Persistent, (1, 1)),
            (false, 0, Mark::Persistent, (1, 1)),
            (false, 1, Mark::Persistent, (1, 0)),
            (false, 0, Mark::Transient, (0, 0)),
            (true, 0, Mark::Persistent, (1, 1)),
            (false, 0, Mark::Persistent, (0, 0)),
        ] {
            if is_added {
                sender.add(parsed, ShardId(shard), mark);
            } else {
                sender.remove(parsed, ShardId(shard), mark);
            }
            for change in sender.take_changes() {
                announcer.change(change.is_wanted, change.interest_entry);
            }
            if let Some(delta) = announcer.flush() {
                assert!(!to.shards[0].apply_delta(PEER, ShardId(0), &delta));
            }
            let route = to.route("a/b");
            assert_eq!((route.shards.len(), route.persistent.len()), expected);
            let (mut scanned, mut next) = (Announcer::default(), Some(ScanPosition::FIRST));
            while let Some(place) = next {
                next = sender.walk(place, |_, interest_entry| scanned.learn(&interest_entry));
            }
            assert_eq!(
                scanned.summary().digests,
                announcer.summary().digests,
                "{filter}"
            );
        }
    }
}

#[test]
fn the_fallback_of_the_publisher_or_the_owner_is_in_the_route() {
    let key = |topic| TopicKey::new(TopicRef::new(topic).expect("valid"), SEED);
    let mut topics = "a b c d e f g h i j k l".split(' ');
    let topic = topics.find(|it| key(*it).owner(2) == ShardId(1));
    let topic = topic.expect("shard 1 owns one");
    let mut node = Node::with_marks(2);
    let (some, empty) = (ShardSet::one(node_shard(PEER, 2)), ShardSet::default());
    for shard in 0..2 {
        for (fallback, is_same) in [(some, false), (some, true), (empty, false)] {
            let mut earlier = PendingRoute::new(key(topic), SEED, &node.versions, &node.shards[0]);
            earlier.merge(ShardId(1), node.shards[1].answer(key(topic)));
            node.shards[shard].set_fallback(fallback);
            assert_eq!(earlier.is_current(&node.versions, &node.shards[0]), is_same);
            let route = node.route(topic);
            assert_eq!((route.shards, route.persistent), (fallback, fallback));
            assert!(node.route("$SYS/x").is_empty());
        }
    }
}

#[test]
fn a_position_is_covered_only_after_a_lost_delta_or_a_reset_is_repaired() {
    for is_reset in [false, true] {
        let mut node = Node::with_marks(1);
        assert!(!node.shards[0].covers(PEER, ShardId(0), 0));
        announce_all(&Node::with_marks(1), &mut node);
        let (receiver, mut announcer) = (&mut node.shards[0], Announcer::default());
        let add = |announcer: &mut Announcer, hash| {
            announcer.change(true, InterestEntry::Exact(hash));
            announcer.flush().expect("something changed")
        };
        if is_reset {
            announcer.learn(&InterestEntry::Exact(1));
            announcer.skip_past(0);
        } else {
            add(&mut announcer, 1);
        }
        let position = announcer.version();
        assert!(!receiver.covers(PEER, ShardId(0), position));
        assert!(receiver.apply_delta(PEER, ShardId(0), &add(&mut announcer, 2)));
        assert!(!receiver.covers(PEER, ShardId(0), position));
        let repair = Repair {
            parts: vec![(0, vec![InterestEntry::Exact(1), InterestEntry::Exact(2)])],
            ..announcer.summary()
        };
        receiver.apply_repair(PEER, ShardId(0), &repair);
        receiver.apply_delta(PEER, ShardId(0), &add(&mut announcer, 3));
        assert!(receiver.covers(PEER, ShardId(0), position));
        assert!(receiver.covers(PEER, ShardId(0), announcer.version()));
    }
}

#[test]
fn route_queries_of_a_fleet_spread_over_the_shards_and_miss_no_node() {
    // A third of the topics have two keys besides `fleet`, so an even share is 333.
    const QUERIES_MAX: usize = 450;
    let (mut from, mut to) = (Node::with_marks(3), Node::with_marks(16));
    let filter = |text| FilterRef::new(text).expect("valid");
    for node in [&mut from, &mut to] {
        node.subscribe("fleet/2/cmd/#");
        for owner in node.owners("fleet/#") {
            let group = ShareGroup::new("g").expect("valid");
            owner.join(
                group,
                filter("fleet/+/state"),
                ShardId(1),
                Presence::Online,
                Mark::Transient,
            );
            owner.add(filter("fleet/+/alarm"), ShardId(2), Mark::Persistent);
        }
    }
    from.subscribe("fleet/#");
    let mut cache = PrefixCache::new(SEED);
    assert!(to.route_fleet(&mut cache) < QUERIES_MAX);
    announce_all(&from, &mut to);
    assert!(to.route_fleet(&mut cache) < QUERIES_MAX);
    for owner in to.owners("fleet/#") {
        owner.restart_peer(PEER);
        owner.set_fallback(ShardSet::one(node_shard(Peer(5), 16)));
    }
    assert!(to.route_fleet(&mut cache) < QUERIES_MAX);
}

#[test]
fn many_filters_are_copied_late_and_too_many_never() {
    for (filters, queries) in [(300, 512..1_000), (1_000, 4_000..4_001)] {
        let mut node = Node::new(16);
        (0..filters).for_each(|number| node.subscribe(&format!("fleet/+/{number}")));
        node.subscribe("fleet/+/state");
        let busiest = node.route_fleet(&mut PrefixCache::new(SEED));
        assert!(queries.contains(&busiest), "{busiest} with {filters}");
    }
}

#[test]
fn a_remote_subtree_is_found_at_any_depth() {
    for depth in [1, 64, 65, 127, 130] {
        let (mut from, mut to) = (Node::new(2), Node::new(3));
        let prefix = "/".repeat(depth - 1);
        from.subscribe(&format!("{prefix}/#"));
        announce_all(&from, &mut to);
        assert!(!to.route(&format!("{prefix}/a")).is_empty(), "{depth}");
        assert!(to.route(&format!("{prefix}a")).is_empty(), "{depth}");
    }
}
