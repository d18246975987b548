//! Tests of the checker, against a model and with single faults.

use std::sync::Arc;

use loadgen_plan::{Options, Plan, RunId, scenario};
use proptest::prelude::*;

use super::*;
use crate::Uncertain;
use crate::limits::EXAMPLES_MAX;
use crate::uncertain::Ranges;

fn plan(publishers: u32) -> (Plan, Arc<Audience>) {
    let options = Options::default();
    let plan = scenario::fan_in(&options, publishers, 1).expect("valid plan");
    let audience = Arc::new(Audience::new(&plan, RunId(1)).expect("nothing overlaps"));
    (plan, audience)
}

fn observation(stream: u32, sequence: u32) -> Observation {
    Observation {
        client: ClientNumber(0),
        stream,
        sequence,
        number: sequence,
        epoch: 0,
        may_repeat: false,
        dup: false,
        ordered: true,
        may_skip: false,
    }
}

/// A checker for one client of `publishers` streams.
struct Fixture {
    checker: Checker,
    audience: Arc<Audience>,
    tracker: Tracker,
}

impl Fixture {
    fn new(publishers: u32) -> Self {
        Self::with_lanes(publishers, 1)
    }

    fn with_lanes(publishers: u32, lanes: u32) -> Self {
        let (_, audience) = plan(publishers);
        let mut checker = Checker::new(lanes);
        let id = audience.of_client(0)[0];
        let tracker = checker.track(&audience, id, 0);
        Self {
            checker,
            audience,
            tracker,
        }
    }

    fn see(&mut self, observation: &Observation) -> bool {
        let found = Checker::find(&[self.tracker], observation.stream, &self.audience);
        let (tracker, at) = found.expect("the client subscribes to all streams");
        let (at, number) = tracker.locate(at, observation.sequence);
        let observation = Observation {
            number,
            ..*observation
        };
        self.checker.try_advance(at, number, observation.epoch)
            || self.checker.check_out_of_sequence(at, &observation)
    }

    fn received(&self, stream: u32) -> Received {
        self.received_with(stream, &Uncertain::default())
    }

    fn received_with(&self, stream: u32, uncertain: &Uncertain) -> Received {
        let mut all = self
            .checker
            .received(self.tracker, &self.audience, uncertain);
        all.find(|received| received.stream == stream)
            .expect("the client subscribes to it")
    }
}

/// The fault injected into a delivery.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Arrives,
    Lost,
    /// Duplicated after this many other messages.
    Duplicated(usize),
    /// Delayed by this many messages.
    Delayed(usize),
}

fn faults() -> impl Strategy<Value = Vec<(u32, Fault)>> {
    let fault = prop_oneof![
        12 => Just(Fault::Arrives),
        2 => Just(Fault::Lost),
        1 => (0..30_usize).prop_map(Fault::Duplicated),
        2 => (1..90_usize).prop_map(Fault::Delayed),
    ];
    prop::collection::vec((0..3_u32, fault), 0..400)
}

proptest! {
    #[test]
    fn every_loss_duplicate_and_late_message_is_counted_exactly(faults in faults()) {
        let mut fixture = Fixture::new(3);
        // Deliveries with their arrival positions.
        let mut copies = Vec::new();
        let mut sent = [0_u32; 3];
        for (at, (stream, fault)) in faults.iter().enumerate() {
            let sequence = sent[*stream as usize];
            sent[*stream as usize] += 1;
            match fault {
                Fault::Arrives => copies.push((at * 2, *stream, sequence)),
                Fault::Lost => {}
                Fault::Duplicated(later) => {
                    copies.push((at * 2, *stream, sequence));
                    copies.push(((at + later) * 2 + 1, *stream, sequence));
                }
                Fault::Delayed(later) => copies.push(((at + later) * 2 + 1, *stream, sequence)),
            }
        }
        copies.sort_by_key(|(place, ..)| *place);
        // The model tracks all received messages, and the highest sequence number per stream.
        let mut seen = std::collections::BTreeSet::new();
        let mut highest = [None; 3];
        let (mut duplicates, mut reordered) = (0, 0);
        for (_, stream, sequence) in copies {
            let is_new = seen.insert((stream, sequence));
            let highest = &mut highest[stream as usize];
            let is_late = highest.is_some_and(|highest| sequence < highest);
            *highest = (*highest).max(Some(sequence));
            duplicates += u64::from(!is_new);
            reordered += u64::from(is_new && is_late);
            prop_assert_eq!(fixture.see(&observation(stream, sequence)), is_new);
        }
        prop_assert_eq!(fixture.checker.faults.duplicates, duplicates);
        prop_assert_eq!(fixture.checker.faults.reordered, reordered);
        for stream in 0..3 {
            let received = fixture.received(stream);
            let of_stream = seen.range((stream, 0)..=(stream, u32::MAX)).count() as u64;
            prop_assert_eq!(received.messages, of_stream);
            let highest = highest[stream as usize];
            let until = highest.map_or(0, |highest| u64::from(highest) + 1);
            prop_assert_eq!(received.missed, until - of_stream);
            let mut numbers = 0..highest.unwrap_or(0);
            let first = numbers.find(|&sequence| !seen.contains(&(stream, sequence)));
            prop_assert_eq!(received.first_missed, first);
        }
    }
}

#[test]
fn a_permitted_duplicate_is_counted_separately() {
    let mut fixture = Fixture::new(1);
    let twice = Observation {
        may_repeat: true,
        dup: true,
        ..observation(0, 0)
    };
    assert!(fixture.see(&twice) && !fixture.see(&twice));
    let faults = &fixture.checker.faults;
    assert_eq!((faults.duplicates, faults.duplicates_allowed), (0, 1));
}

#[test]
fn a_retransmission_is_not_reordering() {
    let mut fixture = Fixture::new(1);
    assert!(fixture.see(&observation(0, 1)));
    assert!(fixture.see(&Observation {
        dup: true,
        ..observation(0, 0)
    }));
    assert_eq!(fixture.checker.faults.reordered, 0);
    assert_eq!(fixture.received(0).missed, 0);
}

#[test]
fn a_new_connection_excuses_a_gap_only_without_a_session() {
    for may_skip in [false, true] {
        let mut fixture = Fixture::new(1);
        assert!(fixture.see(&observation(0, 0)));
        let next = Observation {
            epoch: 1,
            may_skip,
            ..observation(0, 5)
        };
        assert!(fixture.see(&next));
        // A later gap on the same connection is a loss.
        let later = Observation {
            epoch: 1,
            may_skip,
            ..observation(0, 8)
        };
        assert!(fixture.see(&later));
        let received = fixture.received(0);
        assert_eq!(received.messages, 3);
        assert_eq!(received.missed, if may_skip { 2 } else { 6 });
    }
}

#[test]
fn order_is_checked_per_lane() {
    let mut fixture = Fixture::with_lanes(2, 3);
    // For both publishers, lane 1 leads and lane 2 lags.
    for stream in [0, 1] {
        for sequence in [1, 4, 7, 0, 3, 2, 6] {
            assert!(fixture.see(&observation(stream, sequence)));
        }
        assert!(!fixture.see(&observation(stream, 4)), "it came before");
    }
    let faults = &fixture.checker.faults;
    assert_eq!((faults.reordered, faults.duplicates), (0, 2));
    // Messages 5 and 8 share a lane.
    assert!(fixture.see(&observation(1, 8)));
    let received = fixture.received(1);
    assert_eq!((received.messages, received.missed), (8, 1));
    assert_eq!(received.first_missed, Some(5));
    assert!(fixture.see(&observation(1, 5)));
    assert_eq!(fixture.checker.faults.reordered, 1);
    let received = [0, 1].map(|stream| fixture.received(stream));
    assert_eq!(received.map(|received| received.messages), [7, 9]);
    assert_eq!(received.map(|received| received.missed), [0, 0]);
}

#[test]
fn an_unsubscribed_stream_is_not_found() {
    let fixture = Fixture::new(2);
    assert!(Checker::find(&[fixture.tracker], 2, &fixture.audience).is_none());
    assert!(Checker::find(&[], 0, &fixture.audience).is_none());
}

#[test]
fn fault_examples_are_bounded() {
    let mut fixture = Fixture::new(1);
    for client in 0..50 {
        fixture.checker.corrupt(ClientNumber(client), 7);
        fixture.checker.corrupt(ClientNumber(client), 7);
        assert!(
            client > 0 || fixture.checker.faults.examples.len() == 1,
            "no example twice"
        );
        fixture.checker.stray(ClientNumber(client), "something");
        fixture.checker.stray(ClientNumber(client), "something");
    }
    assert_eq!(fixture.checker.faults.examples.len(), EXAMPLES_MAX);
    assert_eq!(
        (fixture.checker.faults.corrupt, fixture.checker.faults.stray),
        (100, 100)
    );
}

#[test]
fn uncertain_messages_are_distinguished_from_lost_ones() {
    let mut ranges = Ranges::default();
    for range in [5..6, 8..12] {
        ranges.add(range);
    }
    let uncertain = Uncertain::new([(0, &ranges)].into_iter());
    for lanes in [1, 4] {
        let mut fixture = Fixture::with_lanes(1, lanes);
        // Messages 8 and 9 are uncertain, but arrive.
        for sequence in [0, 1, 2, 4, 6, 7, 8, 9] {
            assert!(fixture.see(&observation(0, sequence)));
        }
        let received = fixture.received_with(0, &uncertain);
        assert_eq!((received.messages, received.exempted), (8, 3), "{lanes}");
        assert_eq!((received.missed, received.first_missed), (1, Some(3)));
    }
}
