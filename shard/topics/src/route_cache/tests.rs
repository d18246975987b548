//! Model tests of interest, versions and route caches across several shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use wire_message::{FilterRef, FilterTarget, Qos, Seed, ShardId, ShardSet, TopicRef};

use super::*;
use crate::{
    FilterKey, Mark, Presence, RouteQuery, SessionIndex, Subscription, SubscriptionId, filter_key,
};

const SEED: Seed = Seed(11);

/// A subscription of the model: shard, session, text.
type Subscribed = (u8, u32, String);

struct World {
    versions: Arc<RouteVersions>,
    shards: Vec<Shard>,
    model: BTreeMap<Subscribed, (SubscriptionId, Mark)>,
    asked: Vec<(usize, String, PendingRoute)>,
    /// Replies with filters, on their way to a shard.
    copies: Vec<(usize, RouteQuery)>,
}

struct Shard {
    index: Index,
    interest: Interest,
    cache: RouteCache,
}

fn key(topic: &str) -> TopicKey<'_> {
    TopicKey::new(
        TopicRef::new(topic).expect("the test's topic is valid"),
        SEED,
    )
}

impl World {
    fn new(shards: u8) -> Self {
        let versions = Arc::new(RouteVersions::new(shards.into()));
        let limits = RouteCacheLimits {
            entries_max: 6,
            bytes_max: 1 << 20,
        };
        let shard = |id| Shard {
            index: Index::new(SEED),
            interest: Interest::new(ShardId(id), SEED, Arc::clone(&versions)),
            cache: RouteCache::new(SEED, limits),
        };
        let shards = (0..shards).map(shard).collect();
        Self {
            versions,
            shards,
            model: BTreeMap::new(),
            asked: Vec::new(),
            copies: Vec::new(),
        }
    }

    /// Does `act` with every slice that holds the filter.
    fn holders(&mut self, target: FilterTarget<'_>, mut act: impl FnMut(&mut Interest)) {
        let owner = filter_key(target.filter(), SEED).owner(self.shards.len());
        for shard in &mut self.shards {
            if owner.is_none_or(|owner| owner == shard.interest.shard()) {
                act(&mut shard.interest);
            }
        }
    }

    /// Subscribes, or unsubscribes if it did already.
    fn toggle(&mut self, shard: u8, session: u32, text: &str, mark: Mark) {
        let target = FilterTarget::parse(text).expect("the test's filter is valid");
        let (subscribed, id) = ((shard, session, text.to_owned()), ShardId(shard));
        let session = SessionIndex(session);
        let index = &mut self.shards[usize::from(shard)].index;
        if let Some((subscription, mark)) = self.model.remove(&subscribed) {
            assert!(index.unsubscribe(subscription, session).is_some());
            self.holders(target, |interest| match target {
                FilterTarget::Shared(group, filter) => {
                    interest.leave(group, filter, id, Presence::Online, mark);
                }
                FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => {
                    interest.remove(target.filter(), id, mark);
                }
            });
            return;
        }
        let wanted = Subscription {
            persistent: mark == Mark::Persistent,
            ..Subscription::default()
        };
        let subscription = index.subscribe(target, session, wanted).id;
        assert_eq!(index.target(subscription), target);
        self.holders(target, |interest| match target {
            FilterTarget::Shared(group, filter) => {
                interest.join(group, filter, id, Presence::Online, mark);
            }
            FilterTarget::Exclusive(_) | FilterTarget::Plain(_) => {
                interest.add(target.filter(), id, mark);
            }
        });
        self.model.insert(subscribed, (subscription, mark));
    }

    /// What the route of the topic must be.
    fn expected(&self, topic: &str) -> (ShardSet, ShardSet, BTreeMap<String, BTreeMap<u8, u32>>) {
        let (mut shards, mut persistent) = (ShardSet::EMPTY, ShardSet::EMPTY);
        let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for ((shard, _, text), (_, mark)) in &self.model {
            let target = FilterTarget::parse(text).expect("it was valid before");
            if !target.filter().matches(key(topic).topic()) {
                continue;
            }
            if let FilterTarget::Shared(..) = target {
                *groups
                    .entry(text.clone())
                    .or_default()
                    .entry(*shard)
                    .or_insert(0) += 1;
                continue;
            }
            shards.insert(ShardId(*shard));
            if *mark == Mark::Persistent {
                persistent.insert(ShardId(*shard));
            }
        }
        (shards, persistent, groups)
    }

    fn check(&self, topic: &str, route: &Route) {
        let (shards, persistent, groups) = self.expected(topic);
        assert_eq!(
            (route.shards, route.persistent),
            (shards, persistent),
            "{topic}"
        );
        let mut found = BTreeMap::new();
        for group in route.groups.iter() {
            let text = format!("$share/{}/{}", group.group, group.filter);
            let mut members = self.model.iter().filter(|((.., other), _)| *other == text);
            let has_persistent = members.any(|(_, (_, mark))| *mark == Mark::Persistent);
            assert_eq!(group.has_persistent, has_persistent, "{text}");
            let counts = group
                .shards
                .iter()
                .map(|count| (count.shard.0, count.online));
            assert!(
                found.insert(text, counts.collect()).is_none(),
                "a group comes once"
            );
        }
        if self.shards.len() == 1 {
            // The only shard's members are counted when one is picked.
            assert!(found.keys().eq(groups.keys()));
        } else {
            assert_eq!(found, groups, "{topic}");
        }
    }

    fn check_local(&self, shard: usize, topic: &str, local: &[FilterId]) {
        let index = &self.shards[shard].index;
        let mut found: Vec<&str> = local.iter().map(|id| index.filter(*id).text()).collect();
        let all = self
            .model
            .keys()
            .filter(|(other, ..)| usize::from(*other) == shard);
        let filters = all.map(|(_, _, text)| FilterTarget::parse(text).expect("valid").filter());
        let matching = filters.filter(|filter| filter.matches(key(topic).topic()));
        let mut expected: Vec<&str> = matching.map(FilterRef::as_str).collect();
        found.sort_unstable();
        expected.sort_unstable();
        expected.dedup();
        assert_eq!(found, expected, "{topic}");
    }

    /// Publishes. Route queries are answered immediately if `at_once`.
    fn publish(&mut self, shard: usize, topic: &str, at_once: bool) {
        let Shard {
            index,
            interest,
            cache,
        } = &mut self.shards[shard];
        let pending = match cache.lookup(key(topic), &self.versions, interest, index) {
            Lookup::Ask(pending) => pending,
            Lookup::Known { route, local } => {
                let (route, local) = (route.clone(), local.to_vec());
                self.check(topic, &route);
                return self.check_local(shard, topic, &local);
            }
        };
        self.asked.push((shard, topic.to_owned(), pending));
        if at_once {
            let last = self.asked.len() - 1;
            while !self.answer(last) {}
        }
    }

    /// Publishes as the fast path does, if no other shard must be asked.
    fn guess(&mut self, shard: usize, topic: &str) {
        let qos = [Qos::AtMostOnce, Qos::AtLeastOnce][self.model.len() % 2];
        let Shard {
            index,
            interest,
            cache,
        } = &mut self.shards[shard];
        let tables = (&*self.versions, &*interest, &*index);
        let Some(current) = cache.current(topic.as_bytes(), tables, (qos, |_: TopicRef<'_>| true))
        else {
            return;
        };
        let (route, is_speculative) = (current.route.clone(), current.is_speculative);
        if route.shards.contains(interest.shard()) || self.versions.is_alone() {
            let local = current.local.to_vec();
            self.check_local(shard, topic, &local);
        }
        let (shards, _, groups) = self.expected(topic);
        if is_speculative {
            assert_eq!(
                qos,
                Qos::AtMostOnce,
                "an acknowledgement needs the exact route"
            );
            let Shard { index, cache, .. } = &mut self.shards[shard];
            let local = cache
                .match_once(topic.as_bytes(), index)
                .unwrap()
                .matches
                .to_vec();
            self.check_local(shard, topic, &local);
            assert!(
                groups.is_empty() && (shards.is_empty() || shards == route.shards),
                "{topic}"
            );
        } else {
            self.check(topic, &route);
        }
    }

    /// Requests the routes of topics ahead; the owners answer at once.
    fn prefetch(&mut self, shard: usize, topics: &[String]) {
        let mut prefetch = Prefetch::default();
        for key in topics.iter().map(|topic| key(topic)) {
            if self.versions.is_alone() || prefetch.contains(key) {
                continue;
            }
            let Shard {
                interest, cache, ..
            } = &mut self.shards[shard];
            let mut pending = PendingRoute::new(key, SEED, &self.versions, interest);
            cache.prefixes.answer(key, &mut pending, interest);
            let owners = *pending.owners();
            let place = prefetch.push(key, pending);
            for owner in owners.iter() {
                let mut query = RouteQuery::default();
                query.push(place, key);
                query.answer(&self.shards[owner.index()].interest);
                prefetch.merge(owner, query);
            }
        }
        let Shard { index, cache, .. } = &mut self.shards[shard];
        cache.set_prefetch(prefetch, index);
    }

    /// Asks about a topic often enough for the owners to send the filters of its prefixes.
    fn request_filters(&mut self, shard: usize, topic: &str) {
        for owner in (0..self.shards.len()).filter(|owner| *owner != shard) {
            let (id, mut query) = (self.shards[owner].interest.shard(), RouteQuery::default());
            let Shard {
                interest, cache, ..
            } = &mut self.shards[shard];
            for _ in 0..16 {
                cache
                    .prefixes
                    .count_query(key(topic), id, &mut query, interest);
            }
            query.answer(&self.shards[owner].interest);
            self.copies.push((shard, query));
        }
    }

    fn deliver_filters(&mut self) {
        for (shard, mut query) in self.copies.drain(..) {
            self.shards[shard].cache.prefixes.store(&mut query);
        }
    }

    /// Delivers one owner's reply. Returns true if it was the last.
    fn answer(&mut self, number: usize) -> bool {
        let (shard, topic, pending) = &mut self.asked[number];
        let owner = pending
            .owners()
            .iter()
            .next()
            .expect("it is open while an owner is asked");
        let answer = self.shards[owner.index()].interest.answer(key(topic));
        if !pending.merge(owner, answer) {
            return false;
        }
        let (shard, topic, pending) = (*shard, topic.clone(), self.asked.swap_remove(number).2);
        let Shard { index, cache, .. } = &mut self.shards[shard];
        let (_, local) = cache.store(key(&topic), pending, index);
        let local = local.to_vec();
        self.check_local(shard, &topic, &local);
        true
    }
}

#[derive(Clone, Debug)]
enum Step {
    Answer(usize),
    Arrive(usize, String),
    Filters(usize, String, bool),
    Guess(usize, String),
    Prefetch(usize, Vec<String>),
    Publish(usize, String, bool),
    Toggle(u8, u32, String, bool),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let level = || prop::sample::select(vec!["a", "b", "c", "$d"]);
    let topic = prop::collection::vec(level(), 1..4).prop_map(|levels| levels.join("/"));
    let level = prop_oneof![3 => level(), 1 => Just("+")];
    let filter = (prop::collection::vec(level, 1..4), 0..8_u8).prop_map(|(mut levels, kind)| {
        if kind % 4 == 0 {
            levels.push("#");
        }
        let filter = levels.join("/");
        if kind >= 6 {
            format!("$share/g{kind}/{filter}")
        } else {
            filter
        }
    });
    let step = prop_oneof![
        (0..9_usize).prop_map(Step::Answer),
        (0..5_usize, topic.clone(), any::<bool>())
            .prop_map(|(shard, topic, at_once)| Step::Filters(shard, topic, at_once)),
        (0..5_usize, topic.clone()).prop_map(|(shard, topic)| Step::Arrive(shard, topic)),
        (0..5_usize, topic.clone()).prop_map(|(shard, topic)| Step::Guess(shard, topic)),
        (0..5_usize, prop::collection::vec(topic.clone(), 0..20))
            .prop_map(|(shard, topics)| Step::Prefetch(shard, topics)),
        (0..5_usize, topic, any::<bool>())
            .prop_map(|(shard, topic, at_once)| Step::Publish(shard, topic, at_once)),
        (0..5_u8, 0..3_u32, filter, any::<bool>())
            .prop_map(|(shard, session, filter, mark)| Step::Toggle(shard, session, filter, mark)),
    ];
    prop::collection::vec(step, 0..250)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// A valid cached route equals the model's after any sequence of changes, queries and
    /// evictions.
    #[test]
    fn a_valid_route_misses_nothing(steps in steps(), shards in 1..5_u8) {
        let mut world = World::new(shards);
        let count = usize::from(shards);
        for step in steps {
            match step {
                Step::Answer(number) if !world.asked.is_empty() => {
                    let number = number % world.asked.len();
                    world.answer(number);
                }
                Step::Answer(_) => {}
                Step::Filters(shard, topic, at_once) => {
                    world.request_filters(shard % count, &topic);
                    if at_once {
                        world.deliver_filters();
                        world.publish(shard % count, &topic, true);
                    }
                }
                Step::Arrive(shard, topic) => {
                    let Shard { index, cache, .. } = &mut world.shards[shard % count];
                    let local = cache.local_matches(key(&topic), index).to_vec();
                    world.check_local(shard % count, &topic, &local);
                }
                Step::Guess(shard, topic) => world.guess(shard % count, &topic),
                Step::Prefetch(shard, topics) => world.prefetch(shard % count, &topics),
                Step::Publish(shard, topic, at_once) => {
                    world.publish(shard % count, &topic, at_once);
                }
                Step::Toggle(shard, session, filter, persistent) => {
                    let mark = if persistent { Mark::Persistent } else { Mark::Transient };
                    world.toggle(shard % shards, session, &filter, mark);
                }
            }
        }
    }
}

#[test]
fn a_route_that_was_asked_for_before_a_change_is_asked_for_again() {
    let mut world = World::new(2);
    let publisher = 1 - key("a/b").owner(2).0;
    world.toggle(1 - publisher, 0, "a/b", Mark::Transient);
    world.publish(publisher.into(), "a/b", false);
    assert!(world.answer(0), "one owner is asked");
    // The answer is on its way while a client of the publisher's own shard subscribes.
    world.toggle(publisher, 0, "a/b", Mark::Transient);
    world.publish(publisher.into(), "a/b", false);
    assert_eq!(world.asked.len(), 1, "the cached route is stale");
    world.answer(0);
    world.publish(publisher.into(), "a/b", false);
    assert!(
        world.asked.is_empty(),
        "a second publish needs no other shard"
    );
}

#[test]
fn filters_that_were_copied_before_a_change_are_not_used() {
    let mut world = World::new(2);
    let publisher = usize::from(1 - key("a").owner(2).0);
    world.toggle(0, 0, "a/+", Mark::Transient);
    world.request_filters(publisher, "a/1");
    world.toggle(1, 0, "a/#", Mark::Persistent);
    world.request_filters(publisher, "a/1");
    world.deliver_filters();
    world.publish(publisher, "a/2", false);
    assert!(world.asked.is_empty(), "the second copy gives the route");
    world.toggle(1, 0, "a/#", Mark::Persistent);
    world.publish(publisher, "a/3", false);
    assert_eq!(world.asked.len(), 1);
}

#[test]
fn prefetched_routes_need_no_other_shard_even_after_the_next_prefetch() {
    let mut world = World::new(2);
    let publisher = usize::from(1 - key("a").owner(2).0);
    world.toggle(0, 0, "a/+", Mark::Transient);
    world.prefetch(publisher, &["a/1".into(), "a/2".into()]);
    world.publish(publisher, "a/1", false);
    world.prefetch(publisher, &["a/3".into()]);
    world.publish(publisher, "a/2", false);
    world.publish(publisher, "a/3", false);
    assert!(world.asked.is_empty());
    world.publish(publisher, "a/4", false);
    assert_eq!(world.asked.len(), 1);
}

#[test]
fn topics_that_come_back_displace_stale_ones_and_others_do_not() {
    let mut world = World::new(1);
    let limits = RouteCacheLimits {
        entries_max: 256,
        bytes_max: 1 << 20,
    };
    world.shards[0].cache = RouteCache::new(SEED, limits);
    let publish = |world: &mut World, prefix: &str, count: usize| {
        (0..count).for_each(|number| world.publish(0, &format!("{prefix}/{number}"), true));
        let topics = (0..20).map(|number| format!("hot/{number}"));
        let is_cached = |topic: &String| world.shards[0].cache.topic(key(topic).hash()).is_some();
        topics.filter(is_cached).count()
    };
    publish(&mut world, "stale", 256);
    let rounds: Vec<_> = (0..5).map(|_| publish(&mut world, "hot", 20)).collect();
    assert_eq!(rounds[4], 20, "{rounds:?}");
    assert_eq!(publish(&mut world, "once", 10_000), 20);
}

#[test]
fn cached_routes_share_equal_lists_of_groups() {
    for shards in [1, 2] {
        let mut world = World::new(shards);
        world.toggle(0, 0, "$share/g/fleet/+", Mark::Transient);
        let [first, second] = ["fleet/1", "fleet/2"].map(|topic| {
            world.publish(0, topic, true);
            let entries = &mut world.shards[0].cache.entries;
            let position = entries.find(key(topic)).expect("it is cached");
            entries.get(position).known().0.groups.clone()
        });
        assert_eq!(first.len(), 1);
        assert_eq!(first.as_ptr(), second.as_ptr());
    }
}

#[test]
fn other_keys_in_a_topics_buckets_rarely_cause_a_query() {
    let mut world = World::new(2);
    for device in 0..8_000 {
        world.toggle(
            1,
            device,
            &format!("fleet/{device}/commands/#"),
            Mark::Transient,
        );
    }
    let Shard {
        index,
        interest,
        cache,
    } = &mut world.shards[0];
    let mut queries = 0;
    for device in 0..8_000 {
        let topic = format!("fleet/{device}/state/now");
        let found = cache.lookup(key(&topic), &world.versions, interest, index);
        queries += usize::from(matches!(found, Lookup::Ask(_)));
    }
    // About 900 of these topics have a bucket that is in use on the other shard.
    assert!(queries < 80, "{queries}");
    for device in 0..8 {
        world.publish(0, &format!("fleet/{device}/commands/now"), true);
    }
}

#[test]
fn a_change_elsewhere_costs_nothing() {
    let mut world = World::new(3);
    for number in 0..3 {
        world.publish(number, "a/b", true);
    }
    for number in 0..50 {
        world.toggle(0, 0, &format!("x/{number}"), Mark::Transient);
    }
    for number in 0..3 {
        world.publish(number, "a/b", false);
    }
    assert!(world.asked.is_empty());
}

#[test]
fn a_filter_at_a_new_depth_is_not_missed() {
    let mut world = World::new(4);
    world.publish(0, "a/b/c/d", true);
    world.toggle(3, 0, "a/b/#", Mark::Persistent);
    world.publish(0, "a/b/c/d", true);
    world.publish(0, "a/b/c/d", true);
    world.toggle(2, 0, "#", Mark::Transient);
    world.publish(0, "a/b/c/d", true);
    assert!(matches!(
        filter_key(FilterTarget::parse("#").expect("valid").filter(), SEED),
        FilterKey::Everywhere
    ));
}

#[test]
fn a_filter_deeper_than_all_counters_is_not_missed() {
    let mut world = World::new(4);
    let deep = vec!["a"; 200].join("/");
    for cut in [2 * 126 - 1, 2 * 127 - 1, 2 * 128 - 1, 2 * 190 - 1] {
        world.publish(0, &deep, true);
        world.toggle(3, 0, &format!("{}/#", &deep[..cut]), Mark::Persistent);
        world.publish(0, &deep, true);
        world.publish(0, &deep, true);
    }
    assert!(world.asked.is_empty());
}

#[test]
fn the_cache_stays_within_its_bounds() {
    let versions = RouteVersions::new(1);
    let interest = Interest::new(ShardId(0), SEED, Arc::new(RouteVersions::new(1)));
    let index = Index::new(SEED);
    for limits in [
        RouteCacheLimits {
            entries_max: 10,
            bytes_max: 1 << 20,
        },
        RouteCacheLimits {
            entries_max: 1_000,
            bytes_max: 4_000,
        },
        RouteCacheLimits {
            entries_max: 0,
            bytes_max: 0,
        },
    ] {
        let mut cache = RouteCache::new(SEED, limits);
        for number in 0..100 {
            let topic = format!("t/{number}");
            cache.lookup(key(&topic), &versions, &interest, &index);
            assert!(cache.len() <= limits.entries_max.max(1));
            assert!(cache.bytes() <= limits.bytes_max || cache.len() == 1);
            // The first topic is in use all the time, and stays.
            let before = cache.len();
            cache.lookup(key("t/0"), &versions, &interest, &index);
            assert!(cache.len() == before || limits.entries_max == 0);
        }
    }
}

#[test]
fn what_is_forgotten_takes_no_memory_and_is_found_again() {
    let versions = RouteVersions::new(1);
    let interest = Interest::new(ShardId(0), SEED, Arc::new(RouteVersions::new(1)));
    let index = Index::new(SEED);
    let limits = RouteCacheLimits {
        entries_max: 100,
        bytes_max: 1 << 20,
    };
    let mut cache = RouteCache::new(SEED, limits);
    let topics: Vec<_> = (0..20).map(|number| format!("t/{number}")).collect();
    for topic in &topics {
        cache.lookup(key(topic), &versions, &interest, &index);
    }
    for topic in topics.iter().step_by(3).chain(topics.iter().step_by(2)) {
        cache.forget(key(topic));
    }
    let kept = (0..20)
        .filter(|number| number % 3 > 0 && number % 2 > 0)
        .count();
    assert_eq!(cache.len(), kept);
    assert_eq!(cache.topic(key("t/0").hash()), None);
    assert_eq!(cache.topic(key("t/1").hash()), Some(key("t/1").topic()));
    for topic in &topics {
        cache.lookup(key(topic), &versions, &interest, &index);
    }
    assert_eq!(cache.len(), 20);
    for topic in &topics {
        cache.forget(key(topic));
    }
    assert_eq!(cache.bytes(), 0);
}
