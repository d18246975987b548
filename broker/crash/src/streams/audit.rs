//! Checks what readers and workers received against what was acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use wire_message::Qos;

use super::CONSUMERS;
use crate::history::{ClientId, Event, History, Kind, MessageId};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// A delivery that nobody published to the consumer's topics, such as a gap notice.
    Foreign,
    /// No worker got an acknowledged message.
    JobLost,
    /// A message is stored before an earlier one of its publisher, topic and QoS.
    Misordered,
    /// One offset has two messages.
    OffsetReused,
    /// The broker violated the protocol or refused a valid request.
    Protocol(String),
    /// A reader got an offset again or out of order, although it reads at QoS 2.
    ReaderRewound,
    /// A reader did not get an acknowledged message.
    RecordLost,
    /// A QoS 2 message has two offsets.
    StoredTwice,
}

/// A problem with its consumer and message.
pub(crate) type Violation = (Problem, ClientId, Option<MessageId>);

/// Returns all violations, sorted.
pub(crate) fn audit(published: &History, consumed: &History) -> Vec<Violation> {
    let mut found = missing(published, consumed);
    let (mut stored, mut positions) = (BTreeMap::new(), BTreeMap::new());
    for (_, event) in &consumed.events {
        if let Event::Fault(client, why) = event {
            found.push((Problem::Protocol(why.clone()), *client, None));
        }
        let Event::Delivered(client, delivery) = event else {
            continue;
        };
        let mut report = |problem| found.push((problem, *client, delivery.message));
        let plan = &CONSUMERS[client.0];
        let message = delivery.message.and_then(|id| published.message(id));
        let message =
            message.filter(|it| it.topic == delivery.topic && it.topic.starts_with(plan.topics));
        let (Some(id), Some(message), Some(offset)) = (delivery.message, message, delivery.offset)
        else {
            report(Problem::Foreign);
            continue;
        };
        let first = stored
            .entry((plan.source, offset))
            .or_insert((id, message, *client));
        if first.0 != id {
            report(Problem::OffsetReused);
        }
        if plan.is_reader() && positions.insert(*client, offset) >= Some(offset) {
            report(Problem::ReaderRewound);
        }
    }
    let (mut seen, mut latest) = (BTreeSet::new(), BTreeMap::new());
    for ((source, _), (id, message, client)) in stored {
        // The first copy of an expiring message may have been skipped.
        if seen.insert((source, id)) {
            let order = (source, message.publisher, &message.topic, message.qos);
            if message.kind == Kind::Plain && latest.insert(order, id) > Some(id) {
                found.push((Problem::Misordered, client, Some(id)));
            }
        } else if message.qos == Qos::ExactlyOnce {
            found.push((Problem::StoredTwice, client, Some(id)));
        }
    }
    found.sort();
    found
}

/// The acknowledged messages that a reader lacks, or all workers of a queue.
pub(super) fn missing(published: &History, consumed: &History) -> Vec<Violation> {
    let receiver = |number: usize| {
        let plan = &CONSUMERS[number];
        (plan.source, plan.is_reader().then_some(number))
    };
    let (mut arrived, mut found) = (BTreeSet::new(), Vec::new());
    for (_, event) in &consumed.events {
        if let Event::Delivered(client, delivery) = event {
            arrived.insert((delivery.message, receiver(client.0)));
        }
    }
    for (_, event) in &published.events {
        let Event::Acknowledged(id) = event else {
            continue;
        };
        let message = published.message(*id).filter(|it| it.kind == Kind::Plain);
        for (number, plan) in CONSUMERS.iter().enumerate() {
            if message.is_some_and(|it| it.topic.starts_with(plan.topics))
                && arrived.insert((Some(*id), receiver(number)))
            {
                let problem = if plan.is_reader() {
                    Problem::RecordLost
                } else {
                    Problem::JobLost
                };
                found.push((problem, ClientId(number), Some(*id)));
            }
        }
    }
    found
}

/// One line for each problem and consumer.
pub(crate) fn describe(violations: &[Violation]) -> String {
    let mut text = String::new();
    for same in violations.chunk_by(|a, b| (&a.0, a.1) == (&b.0, b.1)) {
        let ((problem, ClientId(number), first), count) = (&same[0], same.len());
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "  {problem:?}: consumer-{number}, {count} times, first {first:?}"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::{Delivery, Message};

    /// The problems if two messages are acknowledged, and the readers and a worker get these offsets and messages.
    fn problems(read: &[(u64, u32)], worked: &[(u64, u32)]) -> Vec<Problem> {
        let (mut published, mut consumed) = (History::default(), History::default());
        for _ in 0..2 {
            let id = published.add_message(Message {
                publisher: ClientId(0),
                topic: "t/0".into(),
                qos: Qos::ExactlyOnce,
                kind: Kind::Plain,
            });
            published
                .events
                .push((Duration::ZERO, Event::Acknowledged(id)));
        }
        for (client, deliveries) in [(0, read), (1, read), (2, read), (5, worked)] {
            for (offset, id) in deliveries {
                let delivery = Delivery {
                    message: Some(MessageId(*id)),
                    topic: "t/0".into(),
                    qos: Qos::ExactlyOnce,
                    retain: false,
                    empty: false,
                    identifiers: Vec::new(),
                    offset: Some(*offset),
                };
                consumed
                    .events
                    .push((Duration::ZERO, Event::Delivered(ClientId(client), delivery)));
            }
        }
        let mut found: Vec<_> = audit(&published, &consumed)
            .into_iter()
            .map(|it| it.0)
            .collect();
        found.dedup();
        found
    }

    #[test]
    fn each_problem_is_detected_and_a_job_may_come_again() {
        let good = &[(0, 0), (1, 1)];
        assert_eq!(problems(good, &[(1, 1), (0, 0), (1, 1)]), []);
        assert_eq!(problems(good, &[(1, 1)]), [Problem::JobLost]);
        assert_eq!(problems(good, &[(0, 0), (0, 1)]), [Problem::OffsetReused]);
        assert_eq!(problems(&[(0, 0)], good), [Problem::RecordLost]);
        assert_eq!(problems(&[(0, 1), (1, 0)], good), [Problem::Misordered]);
        for (third, problem) in [
            ((1, 1), Problem::ReaderRewound),
            ((2, 1), Problem::StoredTwice),
            ((2, 9), Problem::Foreign),
        ] {
            assert_eq!(problems(&[(0, 0), (1, 1), third], good), [problem]);
        }
    }
}
