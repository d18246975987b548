//! Tests of the end-of-run checks.

use loadgen_plan::{Allow, Audience, Options, Plan, RunId, scenario};

use super::*;
use crate::Uncertain;
use crate::uncertain::Ranges;

fn evaluate(plan: &Plan, totals: &Totals) -> loadgen_report::Checks {
    let audience = Audience::new(plan, RunId(1)).expect("nothing overlaps");
    totals.evaluate(plan, &audience, &Uncertain::default())
}

fn stream(sent: u64, received: u64) -> StreamCount {
    StreamCount {
        sent,
        received,
        ..StreamCount::default()
    }
}

fn totals_of(count: StreamCount) -> Totals {
    Totals {
        streams: vec![count],
        ..Totals::default()
    }
}

#[test]
fn totals_of_different_pools_are_merged() {
    let plan = scenario::fan_out(&Options::default(), 1, 3).expect("valid plan");
    let mut totals = Totals::default();
    for count in [stream(10, 0), stream(0, 10), stream(0, 19)] {
        totals.merge(&totals_of(count));
    }
    let checks = evaluate(&plan, &totals);
    assert_eq!(
        (checks.expected, checks.delivered, checks.lost),
        (30, 29, 1)
    );
    assert_eq!(checks.violations[0], "1 message was lost");
}

#[test]
fn uncertain_messages_are_not_expected() {
    let plan = scenario::p2p(&Options::default(), 1).expect("valid plan");
    let count = StreamCount {
        exempted: 3,
        ..stream(10, 7)
    };
    let checks = evaluate(&plan, &totals_of(count));
    assert_eq!((checks.expected, checks.lost), (7, 0));
    // Uncertain messages that arrive count as expected.
    let count = StreamCount {
        exempted: 1,
        ..stream(10, 9)
    };
    let checks = evaluate(&plan, &totals_of(count));
    assert_eq!((checks.expected, checks.delivered, checks.lost), (9, 9, 0));
}

#[test]
fn best_effort_subscribers_count_only_gaps_as_loss() {
    let plan = scenario::p2p(&Options::default(), 1).expect("valid plan");
    let count = StreamCount {
        best_effort_clients: 1,
        best_effort_received: 4,
        best_effort_missed: 2,
        ..stream(10, 0)
    };
    let checks = evaluate(&plan, &totals_of(count));
    assert_eq!((checks.expected, checks.delivered, checks.lost), (6, 4, 2));
}

fn shared(words: &[u64]) -> EntryCount {
    let received = words.iter().map(|word| u64::from(word.count_ones())).sum();
    EntryCount {
        received,
        words: words.to_vec(),
        ..EntryCount::default()
    }
}

#[test]
fn deliveries_to_a_shared_group_are_merged() {
    let mut plan = scenario::shared(&Options::default(), 1, 2, 1).expect("valid plan");
    let check = |plan: &Plan, counts: [&[u64]; 2], best_effort: bool| {
        let mut totals = Totals {
            streams: vec![stream(66, 0)],
            best_effort_entries: if best_effort { vec![0] } else { Vec::new() },
            ..Totals::default()
        };
        for words in counts {
            totals.merge(&Totals {
                entries: vec![shared(words)],
                ..Totals::default()
            });
        }
        let checks = evaluate(plan, &totals);
        assert_eq!(checks.delivered + checks.lost, checks.expected);
        (checks.lost, checks.duplicates, checks.duplicates_allowed)
    };
    let (low, high): ([u64; 1], [u64; 2]) = ([0xffff_ffff], [0xffff_ffff << 32, 3]);
    assert_eq!(check(&plan, [&low, &high], false), (0, 0, 0));
    assert_eq!(check(&plan, [&high, &low], false), (0, 0, 0));
    assert_eq!(check(&plan, [&low, &high[..1]], false), (2, 0, 0));
    assert_eq!(check(&plan, [&low, &high[..1]], true), (0, 0, 0));
    // Two messages are lost and three are duplicated.
    let doubled = [0xffff_ffff << 32 | 7];
    assert_eq!(check(&plan, [&low, &doubled], false), (2, 3, 0));
    assert_eq!(check(&plan, [&[], &[]], false), (66, 0, 0));
    let publishing = plan.groups[1].publish.as_mut().expect("it publishes");
    publishing.qos = wire_message::Qos::AtLeastOnce;
    assert_eq!(check(&plan, [&low, &doubled], false), (2, 0, 3));
}

#[test]
fn a_shared_group_may_miss_uncertain_messages() {
    let plan = scenario::shared(&Options::default(), 1, 2, 1).expect("valid plan");
    let audience = Audience::new(&plan, RunId(1)).expect("nothing overlaps");
    let totals = Totals {
        streams: vec![stream(66, 0)],
        entries: vec![shared(&[0xffff_ffff])],
        ..Totals::default()
    };
    let mut ranges = Ranges::default();
    // Two of these ten were delivered.
    ranges.add(30..40);
    let uncertain = Uncertain::new([(0, &ranges)].into_iter());
    let checks = totals.evaluate(&plan, &audience, &uncertain);
    assert_eq!((checks.expected, checks.lost), (58, 26));
}

#[test]
fn allowed_faults_are_counted_but_not_violations() {
    let mut plan = scenario::p2p(&Options::default(), 1).expect("valid plan");
    let totals = Totals {
        streams: vec![stream(10, 9)],
        faults: Faults {
            duplicates: 1,
            duplicates_allowed: 5,
            reordered: 1,
            corrupt: 1,
            stray: 2,
            disconnected: 3,
            refused: 2,
            examples: vec!["an example".to_owned()],
            ..Faults::default()
        },
        unready: 1,
        wills_due: 3,
        wills: 2,
        ..Totals::default()
    };
    let all = [
        "3 connections were closed unexpectedly",
        "2 subscriptions were refused",
        "1 client never became ready: refused, failed or timed out",
        "1 message was lost",
        "1 will did not arrive after an abrupt disconnect",
        "1 message was delivered more than once",
        "1 message was out of order",
        "1 message was corrupt",
        "2 messages were stray",
        "the last messages of stream 0 are missing",
        "an example",
    ];
    assert_eq!(evaluate(&plan, &totals).violations, all);
    plan.allow = Allow {
        loss: true,
        duplicates: true,
        reordering: true,
        disconnects: true,
        refusals: true,
    };
    let checks = evaluate(&plan, &totals);
    assert_eq!(checks.violations.len(), 4, "{:?}", checks.violations);
    assert_eq!(
        (checks.lost, checks.duplicates, checks.reordered),
        (1, 1, 1)
    );
}

#[test]
fn totals_round_trip_through_json() {
    let totals = Totals {
        streams: vec![StreamCount {
            example: Some((3, 4)),
            ..stream(10, 9)
        }],
        entries: vec![shared(&[u64::MAX, 14])],
        faults: Faults {
            examples: vec!["an example".to_owned()],
            ..Faults::default()
        },
        ..Totals::default()
    };
    let text = serde_json::to_string(&totals).expect("it is written");
    assert_eq!(serde_json::from_str::<Totals>(&text).ok(), Some(totals));
}
