//! What a filter of another node, and a claim, cost in memory.

use cluster_link::interest::{Announcer, InterestEntry, Pattern, RemoteInterest, Scope, Wanted};
use cluster_link::{ClaimMap, Peer};
use wire_message::{Seed, ShardId, TopicRef};

const PEERS: u8 = 20;

/// The precision of the broker.
const PRECISION: u32 = 38;

/// Entry size depends only on the bits that the page index does not imply. One bit less of precision therefore models
/// twice as many filters, and these tests model tables 2^`SCALE` times as large.
const SCALE: u32 = 9;

/// Bytes that `make` leaves allocated, for each of `count`.
#[expect(clippy::cast_precision_loss, reason = "the numbers are small")]
fn each<T>(count: u64, make: impl FnOnce() -> T) -> (f64, T) {
    let mut kept = None;
    let info = allocation_counter::measure(|| kept = Some(make()));
    let bytes = info.bytes_current as f64 / count as f64;
    (bytes, kept.expect("it was made"))
}

fn interest(
    count: u64,
    precision: u32,
    interest_entry: impl Fn(u64) -> InterestEntry,
) -> RemoteInterest {
    let mut interest = RemoteInterest::new(Scope {
        shard: ShardId(0),
        shards: 1,
        seed: Seed(3),
        precision,
    });
    for peer in 0..PEERS {
        let (peer, mut announcer) = (Peer(peer), Announcer::default());
        interest.open(peer, 1);
        interest.handle_repair(peer, ShardId(0), &announcer.summary());
        let each = count / u64::from(PEERS);
        let first = u64::from(peer.0) * each;
        (first..first + each).for_each(|number| announcer.change(true, interest_entry(number)));
        let delta = announcer.flush().expect("much has changed");
        assert!(!interest.handle_delta(peer, ShardId(0), &delta));
    }
    interest
}

fn hash(number: u64) -> u64 {
    Seed(3).hash(&number.to_le_bytes())
}

/// False positives per thousand topics that a peer does not subscribe to.
#[expect(clippy::cast_precision_loss, reason = "the numbers are small")]
fn false_positives_per_mille(interest: &RemoteInterest, peers: u8) -> f64 {
    const TOPICS: u64 = 30_000;
    let topic = TopicRef::new("none").expect("valid");
    let mut sent = 0;
    for number in 0..TOPICS {
        let mut wanted = Wanted::default();
        interest.lookup(topic, hash(u64::MAX - number), &mut wanted);
        sent += wanted.peers.iter().count();
    }
    sent as f64 / (TOPICS * u64::from(peers)) as f64 * 1000.0
}

/// Grows a table to the equivalent of 150 million filters, announced by `peers` in turn.
fn grow(peers: u8) {
    let mut interest = RemoteInterest::new(Scope {
        shard: ShardId(0),
        shards: 1,
        seed: Seed(3),
        precision: PRECISION - SCALE,
    });
    let mut announcers = vec![Announcer::default(); peers.into()];
    for (peer, announcer) in (0..peers).zip(&announcers) {
        interest.open(Peer(peer), 1);
        interest.handle_repair(Peer(peer), ShardId(0), &announcer.summary());
    }
    let (mut count, mut next_look) = (0_u64, 40_000_000 >> SCALE);
    for peer in (0..peers).cycle() {
        let (more, announcer) = (100 + count / 10, &mut announcers[usize::from(peer)]);
        (count..count + more)
            .for_each(|new| announcer.change(true, InterestEntry::Exact(hash(new))));
        count += more;
        let delta = announcer.flush().expect("something changed");
        assert!(!interest.handle_delta(Peer(peer), ShardId(0), &delta));
        let (bytes, stands_for) = (interest.exact_bytes() as u64, count << SCALE);
        let more = if stands_for < 40_000_000 {
            3 << 20 >> SCALE
        } else {
            0
        };
        assert!(
            bytes <= 2 * count + more,
            "{bytes} bytes for {count} filters of {peers} peers, as {stands_for}"
        );
        if count > next_look {
            next_look *= 2;
            let false_positives = false_positives_per_mille(&interest, peers);
            assert!(
                false_positives <= 1.0,
                "{false_positives} of 1000 with {stands_for}"
            );
        }
        if stands_for > 150_000_000 {
            break;
        }
    }
}

#[test]
fn an_exact_filter_takes_2_bytes_however_many_there_are_and_3_mb_in_all() {
    for peers in [1, 5, 20, 100] {
        grow(peers);
    }
}

#[test]
fn the_allocator_confirms_the_size_of_exact_filters() {
    const COUNT: u64 = 500_000;
    // Models 64 million filters.
    let (bytes, interest) = each(COUNT, || {
        interest(COUNT, PRECISION - 7, |number| {
            InterestEntry::Exact(hash(number))
        })
    });
    println!("exact: {bytes:.2} bytes");
    assert!(bytes <= 2.0, "{bytes}");
    assert_eq!(interest.len() as u64, COUNT);
}

#[test]
fn a_filter_with_wildcards_takes_64_bytes() {
    const COUNT: u64 = 100_000;
    let pattern = |number| {
        InterestEntry::Pattern(Pattern {
            filter: format!("fleet/r3/dev{number}/+/set").into(),
            group: "".into(),
        })
    };
    let (bytes, _interest) = each(COUNT, || interest(COUNT, 32, pattern));
    println!("with wildcards: {bytes:.1} bytes");
    assert!(bytes <= 64.0, "{bytes}");
}

#[test]
fn a_filter_for_a_subtree_takes_6_bytes_and_matches_only_that_subtree() {
    const COUNT: u64 = 100_000;
    let pattern = |number| {
        InterestEntry::Pattern(Pattern {
            filter: format!("fleet/dev{number}/cmd/#").into(),
            group: "".into(),
        })
    };
    let (bytes, interest) = each(COUNT, || interest(COUNT, PRECISION, pattern));
    println!("subtree: {bytes:.1} bytes");
    assert!(bytes <= 6.0, "{bytes}");
    for number in (0..COUNT).step_by(17) {
        for (rest, is_wanted) in [
            ("cmd", true),
            ("cmd/a/b", true),
            ("cmds", false),
            ("", false),
        ] {
            let (topic, mut wanted) = (format!("fleet/dev{number}/{rest}"), Wanted::default());
            interest.lookup(TopicRef::new(&topic).expect("valid"), 0, &mut wanted);
            let peers = wanted.peers.iter().map(|peer| u64::from(peer.0));
            assert!(
                peers.eq(is_wanted.then_some(number * u64::from(PEERS) / COUNT)),
                "{topic}"
            );
        }
    }
}

#[test]
fn a_claim_takes_24_bytes() {
    for count in [100_000_u64, 130_000, 180_000] {
        let (bytes, _) = each(count, || {
            let mut claims = ClaimMap::default();
            for client in 0..count {
                claims.insert(Seed(1).hash(&client.to_le_bytes()), 3, 1_800_000_000_000);
            }
            claims
        });
        println!("claim: {bytes:.1} bytes");
        assert!(bytes <= 24.0, "{bytes}");
    }
}
