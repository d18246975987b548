//! Seeded simulation of interest replication with loss, duplication and reordering, checked against plain sets.
//! `SIM_SEED=7 cargo test -p cluster-link` runs one seed.

use std::collections::BTreeSet;

use cluster_link::Peer;
use cluster_link::interest::limits::SCAN_FILTERS_MAX;
use cluster_link::interest::{
    Announcer, Delta, FilterScan, InterestEntry, Pattern, RemoteInterest, Repair, RepairRequest,
    Scope, Wanted,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use wire_message::{FilterRef, Seed, ShardId, TopicRef};

const SEED: Seed = Seed(11);
const PEERS: usize = 3;
/// Shard counts of each peer and of the receiving node.
const SENDERS: usize = 2;
const RECEIVERS: usize = 3;

/// The text of a filter and its group.
type Filter = (String, String);

fn hash(text: &str) -> u64 {
    SEED.hash(text.as_bytes())
}

fn owner(text: &str, shards: usize) -> usize {
    let (prefix, depth) = FilterRef::new(text).expect("valid").literal_prefix();
    let key = if depth == 0 { text } else { prefix };
    usize::try_from(hash(key) & 0xffff).expect("16 bits") % shards
}

fn interest_entry((filter, group): &Filter) -> InterestEntry {
    let is_exact = group.is_empty() && !FilterRef::new(filter).expect("valid").is_wildcard();
    if is_exact {
        return InterestEntry::Exact(hash(filter));
    }
    InterestEntry::Pattern(Pattern {
        filter: filter.as_str().into(),
        group: group.as_str().into(),
    })
}

#[derive(Clone)]
enum Frame {
    Delta(Delta),
    RepairRequest(RepairRequest),
    Repair(Repair),
}

/// From one shard of a peer to one shard of the receiver.
struct Stream {
    announcer: Announcer,
    filters: BTreeSet<Filter>,
    /// The filters at each version.
    history: Vec<BTreeSet<Filter>>,
    in_flight: Vec<Frame>,
}

impl Stream {
    fn answer(&self, repair_request: &RepairRequest) -> Option<Repair> {
        let due = self.announcer.due(repair_request)?;
        let mut filters = FilterScan::new(self.announcer.choose(due, SCAN_FILTERS_MAX));
        self.filters
            .iter()
            .for_each(|filter| filters.take(interest_entry(filter)));
        Some(Repair {
            parts: filters.parts(due),
            ..self.announcer.summary()
        })
    }
}

struct World {
    random: SmallRng,
    receivers: Vec<RemoteInterest>,
    streams: Vec<Stream>,
}

/// Peer, sending shard and receiving shard of a stream.
fn endpoints(stream: usize) -> (Peer, ShardId, usize) {
    let number = |number: usize| u8::try_from(number).expect("small");
    let (rest, receiver) = (stream / RECEIVERS, stream % RECEIVERS);
    (
        Peer(number(rest / SENDERS)),
        ShardId(number(rest % SENDERS)),
        receiver,
    )
}

impl World {
    fn new(seed: u64) -> Self {
        let receivers = (0..RECEIVERS).map(|shard| {
            let mut interest = RemoteInterest::new(Scope {
                shard: ShardId(u8::try_from(shard).expect("small")),
                shards: RECEIVERS,
                seed: SEED,
                precision: 48,
            });
            (0..PEERS)
                .for_each(|peer| interest.open(Peer(u8::try_from(peer).expect("small")), SENDERS));
            interest
        });
        let stream = || Stream {
            announcer: Announcer::default(),
            filters: BTreeSet::new(),
            history: vec![BTreeSet::new()],
            in_flight: Vec::new(),
        };
        Self {
            random: SmallRng::seed_from_u64(seed),
            receivers: receivers.collect(),
            streams: (0..PEERS * SENDERS * RECEIVERS).map(|_| stream()).collect(),
        }
    }

    fn level(&mut self) -> &'static str {
        ["a", "b", "c", "dd", "", "$x"][self.random.random_range(0..6)]
    }

    fn topic(&mut self) -> String {
        let levels = self.random.random_range(1..4);
        let levels = (0..levels)
            .map(|_| self.level())
            .collect::<Vec<_>>()
            .join("/");
        if levels.is_empty() {
            "a".into()
        } else {
            levels
        }
    }

    fn filter(&mut self) -> Filter {
        let mut filter = self.topic();
        if self.random.random_bool(0.3) {
            let levels = filter.split('/').map(str::to_owned).collect::<Vec<_>>();
            let mut levels = levels.into_iter();
            let wild = |level| {
                if self.random.random_bool(0.5) {
                    "+".into()
                } else {
                    level
                }
            };
            filter = levels.by_ref().map(wild).collect::<Vec<String>>().join("/");
            if self.random.random_bool(0.3) {
                filter.push_str("/#");
            }
        } else if self.random.random_bool(0.2) {
            filter.push_str("/#");
        }
        let group = ["", "", "", "g", "h"][self.random.random_range(0..5)];
        (filter, group.into())
    }

    /// A session of some peer subscribes or unsubscribes.
    fn change(&mut self) {
        let filter = self.filter();
        let (peer, here) = (
            self.random.random_range(0..PEERS),
            owner(&filter.0, SENDERS),
        );
        let stream = (peer * SENDERS + here) * RECEIVERS + owner(&filter.0, RECEIVERS);
        let stream = &mut self.streams[stream];
        let interest_entry = interest_entry(&filter);
        let is_new = !stream.filters.remove(&filter);
        if is_new {
            stream.filters.insert(filter);
        }
        stream.announcer.change(is_new, interest_entry);
    }

    fn flush(&mut self, stream: usize) {
        let stream = &mut self.streams[stream];
        if let Some(delta) = stream.announcer.flush() {
            stream.history.push(stream.filters.clone());
            stream.in_flight.push(Frame::Delta(delta));
        }
    }

    fn request_repair(&mut self, at: usize) {
        let (peer, shard, receiver) = endpoints(at);
        let repair_request = self.receivers[receiver]
            .repair_request(peer, shard)
            .expect("it is open");
        self.streams[at]
            .in_flight
            .push(Frame::RepairRequest(repair_request));
    }

    /// Delivers a frame, and requests a repair if needed.
    fn arrive(&mut self, at: usize, frame: &Frame) {
        let (peer, shard, receiver) = endpoints(at);
        let interest = &mut self.receivers[receiver];
        let asks = match frame {
            Frame::Delta(delta) => interest.handle_delta(peer, shard, delta),
            Frame::Repair(repair) => interest.handle_repair(peer, shard, repair),
            Frame::RepairRequest(repair_request) => {
                self.flush(at);
                let stream = &mut self.streams[at];
                let answer = stream.answer(repair_request);
                stream.in_flight.extend(answer.map(Frame::Repair));
                false
            }
        };
        if asks && self.random.random_bool(0.5) {
            self.request_repair(at);
        }
    }

    /// Performs one random event.
    fn step(&mut self) {
        let at = self.random.random_range(0..self.streams.len());
        match self.random.random_range(0..10) {
            0..4 => self.change(),
            4 => self.flush(at),
            5 if self.random.random_bool(0.2) => self.request_repair(at),
            _ => {
                let count = self.streams[at].in_flight.len();
                if count == 0 {
                    return;
                }
                let frame = self.random.random_range(0..count.min(3));
                let frame = match self.random.random_range(0..20) {
                    0 => self.streams[at].in_flight[frame].clone(),
                    _ => self.streams[at].in_flight.remove(frame),
                };
                if self.random.random_bool(0.9) {
                    self.arrive(at, &frame);
                }
            }
        }
    }

    /// Checks a topic lookup against the filters received so far.
    fn check(&mut self) {
        let topic = self.topic();
        let topic = TopicRef::new(&topic).expect("valid");
        let (mut wanted, mut unknown) = (Wanted::default(), Wanted::default().peers);
        for interest in &self.receivers {
            interest.lookup(topic, hash(topic.as_str()), &mut wanted);
            unknown = unknown.union(interest.unknown());
        }
        for peer in (0..PEERS).map(|peer| Peer(u8::try_from(peer).expect("small"))) {
            if unknown.contains(peer) {
                assert!(
                    wanted.peers.contains(peer),
                    "a peer that is out of sync matches every topic"
                );
                continue;
            }
            let (mut plain, mut groups) = (false, BTreeSet::new());
            for (at, stream) in self
                .streams
                .iter()
                .enumerate()
                .filter(|(at, _)| endpoints(*at).0 == peer)
            {
                let (_, shard, receiver) = endpoints(at);
                let heard = self.receivers[receiver]
                    .repair_request(peer, shard)
                    .expect("it is open")
                    .version;
                let filters = &stream.history[usize::try_from(heard).expect("small")];
                for (filter, group) in filters {
                    if FilterRef::new(filter).expect("valid").matches(topic) {
                        plain |= group.is_empty();
                        groups.extend((!group.is_empty()).then_some((&**group, &**filter)));
                    }
                }
            }
            assert_eq!(wanted.peers.contains(peer), plain, "{topic} on {peer:?}");
            let found = wanted
                .groups
                .iter()
                .filter(|group| group.peers.contains(peer));
            let found = found.map(|group| (&*group.group, &*group.filter));
            assert_eq!(
                found.collect::<BTreeSet<_>>(),
                groups,
                "{topic} on {peer:?}"
            );
        }
    }

    /// Delivers everything in order, then repairs what is missing.
    fn settle(&mut self) {
        for at in 0..self.streams.len() {
            self.flush(at);
            for _ in 0..4 {
                self.request_repair(at);
                while !self.streams[at].in_flight.is_empty() {
                    let frame = self.streams[at].in_flight.remove(0);
                    self.arrive(at, &frame);
                }
            }
        }
        assert!(
            self.receivers
                .iter()
                .all(|interest| interest.unknown().is_empty())
        );
        for (at, stream) in self.streams.iter().enumerate() {
            let (peer, shard, receiver) = endpoints(at);
            let repair_request = self.receivers[receiver]
                .repair_request(peer, shard)
                .expect("it is open");
            assert_eq!(
                usize::try_from(repair_request.version),
                Ok(stream.history.len() - 1)
            );
            assert_eq!(
                stream.answer(&repair_request),
                None,
                "nothing is left to repair"
            );
        }
        let filters = self
            .streams
            .iter()
            .map(|stream| stream.filters.len())
            .sum::<usize>();
        let known = self
            .receivers
            .iter()
            .map(RemoteInterest::len)
            .sum::<usize>();
        assert_eq!(known, filters, "as many filters as there are");
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the seed to replay comes from outside"
)]
fn seeds() -> Vec<u64> {
    match std::env::var("SIM_SEED") {
        Ok(seed) => vec![seed.parse().expect("SIM_SEED is a number")],
        Err(_) => (0..40).collect(),
    }
}

#[test]
fn remote_interest_matches_the_announcements() {
    for seed in seeds() {
        let outcome = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            for _ in 0..3 {
                for _ in 0..600 {
                    world.step();
                    world.check();
                }
                world.settle();
                (0..100).for_each(|_| world.check());
            }
        });
        assert!(outcome.is_ok(), "replay with SIM_SEED={seed}");
    }
}

#[test]
fn a_node_that_goes_leaves_nothing_behind() {
    let mut interest = RemoteInterest::new(Scope {
        shard: ShardId(0),
        shards: 1,
        seed: SEED,
        precision: 32,
    });
    let pattern = |number: u64| {
        InterestEntry::Pattern(Pattern {
            filter: format!("a/{number}/{}", if number < 2_500 { "#" } else { "+" }).into(),
            group: "".into(),
        })
    };
    for peer in [Peer(0), Peer(1)] {
        interest.open(peer, 1);
        let mut announcer = Announcer::default();
        assert!(!interest.handle_repair(peer, ShardId(0), &announcer.summary()));
        for number in 0..5_000 {
            announcer.change(true, InterestEntry::Exact(hash(&format!("a/{number}"))));
            announcer.change(true, pattern(number));
        }
        let delta = announcer.flush().expect("much has changed");
        assert!(!interest.handle_delta(peer, ShardId(0), &delta));
    }
    assert_eq!(interest.len(), 20_000);
    interest.close(Peer(0));
    let wanted = |interest: &RemoteInterest| {
        let mut wanted = Wanted::default();
        interest.lookup(
            TopicRef::new("a/7").expect("valid"),
            hash("a/7"),
            &mut wanted,
        );
        wanted.peers.iter().collect::<Vec<_>>()
    };
    assert_eq!(wanted(&interest), [Peer(1)], "at once");
    let rounds = (1..1_000).find(|_| interest.sweep(4)).expect("it ends");
    assert!(
        (5..100).contains(&rounds),
        "{rounds} rounds, bounded work in each"
    );
    assert_eq!(interest.len(), 10_000);
    interest.open(Peer(0), 4);
    assert_eq!(
        wanted(&interest),
        [Peer(0), Peer(1)],
        "its number is free again"
    );
}
