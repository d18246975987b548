//! Tests of the interest exchange and the resulting routes.

use std::sync::Arc;

use cluster_link::interest::{Announcer, Gathering};
use wire_message::{Seed, ShareGroup, TopicRef};

use super::*;
use crate::{Epochs, Mark, Pending, Presence, Route, TopicKey, node_shard};

const SEED: Seed = Seed(5);
const PEER: Peer = Peer(2);

/// The shards of a node, and their epochs.
struct Node {
    shards: Vec<Interest>,
    epochs: Arc<Epochs>,
}

impl Node {
    fn new(shards: u8) -> Self {
        let epochs = Arc::new(Epochs::in_cluster(shards.into()));
        let shard = |shard| Interest::new(ShardId(shard), SEED, Arc::clone(&epochs));
        Self {
            shards: (0..shards).map(shard).collect(),
            epochs,
        }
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
        let mut pending = Pending::new(key, SEED, &self.epochs, &self.shards[0]);
        for owner in pending.owners().iter() {
            pending.merge(owner, self.shards[owner.index()].answer(key));
        }
        pending.route().clone()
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
            let (mut announcer, mut filters) = (Announcer::default(), Gathering::new(u64::MAX));
            let mut next = Some(ScanPosition::FIRST);
            while let Some(place) = next {
                next = sender.walk(place, |key, wish| {
                    if is_theirs(key) {
                        announcer.learn(&wish);
                        filters.take(wish);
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
    for filter in ["a/b", "c/+/d", "+/g"] {
        from.subscribe(filter);
    }
    let (group, shared) = (ShareGroup::new("g"), FilterRef::new("s/t"));
    let (group, shared) = (group.expect("valid"), shared.expect("valid"));
    for owner in from.owners("s/t") {
        owner.join(group, shared, ShardId(0), Presence::Online);
    }
    announce_all(&from, &mut to);
    for (text, is_wanted) in [
        ("a/b", true),
        ("c/+/d", true),
        ("+/g", true),
        ("$share/g/s/t", true),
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
                owner.join(group, parsed, ShardId(1), Presence::Online);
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
    let before = node.epochs.load(topic.bucket());
    let mut announcer = Announcer::default();
    announcer.change(true, Wish::Exact(truncate_hash(topic.hash())));
    let delta = announcer.flush().expect("something changed");
    assert!(!node.shards[owner].apply_delta(PEER, ShardId(0), &delta));
    assert_ne!(node.epochs.load(topic.bucket()), before);
    assert!(node.route("a/b").shards.contains(node_shard(PEER, 2)));
}

#[test]
fn a_node_announces_its_member_counts() {
    let group = ShareGroup::new("g").expect("valid");
    for filter in ["s/t", "+/t"] {
        let (mut from, mut to) = (Node::new(1), Node::new(1));
        let parsed = FilterRef::new(filter).expect("valid");
        for _ in 0..3 {
            from.shards[0].join(group, parsed, ShardId(0), Presence::Online);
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
            let version = to.shards[0].inquiry(PEER, ShardId(0)).map(|it| it.version);
            let changes = changes.into_iter().map(|it| (it.is_wanted, it.wish));
            let delta = Delta {
                version: version.unwrap_or_default() + 1,
                changes: changes.collect(),
            };
            assert!(!to.shards[0].apply_delta(PEER, ShardId(0), &delta));
            assert_eq!(members(&to), [expected], "{filter}");
        }
    }
}
