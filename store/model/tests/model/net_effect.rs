//! Applying the net effect of log entries leaves the same records as applying each, with fewer writes.

use bytes::Bytes;
use proptest::prelude::*;
use store_model::{
    EntryPlace, Family, LogEncoder, LogEntry, NetEffect, Number, Operation, Refcount, WallClock,
    Writer,
};

use crate::writes::{Records, enqueue, remove};

const SESSIONS: [u64; 2] = [Number(1).in_partition(3).0, Number(2).in_partition(3).0];

/// A leader that encodes one entry per operation.
#[derive(Default)]
struct Leader {
    next: u64,
}

impl Leader {
    fn encode(&mut self, operation: Operation) -> Bytes {
        if let Operation::Enqueue(enqueue) = &operation {
            self.next = self.next.max(enqueue.number.0 + 1);
        }
        let mut encoder = LogEncoder::new(WallClock::default());
        let mut entries = encoder.encode(vec![operation], Number(self.next), &mut Vec::new());
        entries.remove(0).1
    }

    fn net_effect(
        &mut self,
        effect: &mut NetEffect,
        operations: impl IntoIterator<Item = Operation>,
    ) -> Bytes {
        for operation in operations {
            effect.push(&self.encode(operation));
        }
        effect.take()
    }
}

fn remove_inline(number: u64, session: u64) -> Operation {
    let (session, number) = (Number(session), Number(number));
    Operation::Remove(EntryPlace {
        session,
        priority: 0,
        number,
        is_shared: false,
    })
}

fn apply(data: Bytes, records: &mut Records) {
    let (partition, index) = (3, 1);
    let mut writer = Writer::new(WallClock::default(), Number(1), 0);
    writer.apply(
        &Operation::ApplyLog {
            partition,
            index,
            data,
        },
        records,
    );
}

/// The records without the unreferenced bodies.
fn swept(records: &Records) -> Records {
    let is_garbage = |(family, key): &(Family, Vec<u8>)| {
        let count = records.0.get(&(Family::Holders, key.clone()));
        matches!(family, Family::Bodies | Family::Holders)
            && count.is_some_and(|it| Refcount::decode(it).expect("a count").0 <= 0)
    };
    Records(
        records
            .0
            .clone()
            .into_iter()
            .filter(|it| !is_garbage(&it.0))
            .collect(),
    )
}

#[test]
fn messages_that_are_consumed_at_once_are_not_written() {
    let (mut leader, mut effect, [one, other]) =
        (Leader::default(), NetEffect::default(), SESSIONS);
    // The first entry shows which numbers are new.
    leader.net_effect(&mut effect, [enqueue(1, [one])]);
    let consumed = [
        enqueue(2, [one]),
        enqueue(3, SESSIONS),
        // Its body is shared with another partition.
        enqueue(4, [one]),
        remove_inline(2, one),
        remove(3, one),
        remove(3, other),
        remove(4, one),
    ];
    let data = leader.net_effect(&mut effect, consumed);
    assert_eq!(
        (LogEntry::next_number(&data), data.len()),
        (Some(Number(5)), 8)
    );
}

#[test]
fn a_message_that_may_be_in_the_store_is_deleted_there() {
    for has_restarted in [false, true] {
        let (mut leader, mut effect, session) =
            (Leader::default(), NetEffect::default(), SESSIONS[0]);
        let mut records = Records::default();
        apply(
            leader.net_effect(&mut effect, [enqueue(1, [session])]),
            &mut records,
        );
        if has_restarted {
            effect = NetEffect::default();
            // A leader epoch begins with an empty entry.
            effect.push(&[]);
            apply(effect.take(), &mut records);
        }
        assert_eq!(records.0.len(), 1);
        let again = [enqueue(1, [session]), remove_inline(1, session)];
        apply(leader.net_effect(&mut effect, again), &mut records);
        assert_eq!(records.0.len(), 0);
    }
}

proptest! {
    #[test]
    fn the_net_effect_equals_the_entries(
        steps in prop::collection::vec((0..14, 0..3_u64, 0..2_usize), 0..100),
    ) {
        let (mut leader, mut effect) = (Leader::default(), NetEffect::default());
        let (mut each, mut net) = (Records::default(), Records::default());
        for (step, (kind, age, session)) in (0..).zip(steps.into_iter().chain([(1, 0, 0)])) {
            let (number, session) = (step / 4 + 3 - age, SESSIONS[session]);
            let operation = match kind {
                0..3 => {
                    apply(effect.take(), &mut net);
                    prop_assert_eq!(swept(&net).0, swept(&each).0);
                    if kind == 0 {
                        effect = NetEffect::default();
                    }
                    continue;
                }
                3..5 => enqueue(number, SESSIONS),
                5..7 => enqueue(number, [session]),
                7 => Operation::DropSession { session: Number(session) },
                8..10 => remove_inline(number, session),
                // Only a message that was queued is removed.
                _ if number < leader.next => remove(number, session),
                _ => continue,
            };
            let data = leader.encode(operation);
            effect.push(&data);
            apply(data, &mut each);
        }
    }
}
