//! Declared queues: retries, dead letters, timeouts, limits, and consumers that cannot take everything.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AdminQuery, AdminReply, ControlInput, ControlOutput, ControlRequestId, MessageKey,
    QueueDefinition, Settings, StreamDefinition, StreamQuery, StreamReply, StreamStats,
};
use store_memory::Disk;
use store_model::DiskPressure;
use wire_message::Qos;
use wire_mqtt::{Ack, FilterRequest, Packet, PacketId, ReasonCode, Version};

use super::clients::subscribe_packet;
use super::harness::{Broker, Client};

const SECOND: Duration = Duration::from_secs(1);
const DEAD: &str = "q/dead";

/// A delivery's packet ID, and the number in its payload.
type Job = (PacketId, usize);

/// A broker with two shards and the queue `q`, and a publisher.
struct Fixture {
    broker: Broker,
    definition: StreamDefinition,
    publisher: Client,
}

fn definition(change: impl FnOnce(&mut QueueDefinition)) -> StreamDefinition {
    let mut queue = QueueDefinition::default();
    change(&mut queue);
    StreamDefinition {
        name: "q".into(),
        filter: "t/#".try_into().expect("the filter is valid"),
        age_max: Duration::MAX,
        bytes_max: u64::MAX,
        messages_max: u64::MAX,
        key: MessageKey::Topic,
        is_last_value: false,
        queue: Some(queue),
    }
}

impl Fixture {
    fn new(change: impl FnOnce(&mut QueueDefinition)) -> Self {
        Self::on(definition(change), Disk::new())
    }

    fn on(definition: StreamDefinition, disk: Disk) -> Self {
        let settings = Settings {
            streams: Arc::new([definition.clone()]),
            ..Settings::default()
        };
        let mut broker = Broker::stored(settings, 2, disk);
        // The harness does not return the slots of its rings.
        broker.set_room(1 << 20);
        broker.advance(SECOND);
        let publisher = broker.client(Version::V5, "publisher");
        Self {
            broker,
            definition,
            publisher,
        }
    }

    fn crashed(mut self) -> Self {
        Self::on(self.definition, self.broker.crash())
    }

    fn undeclare(&mut self) {
        for shard in 0..2 {
            self.broker
                .control_input(shard, ControlInput::Streams(Arc::new([])));
        }
        self.broker.advance(2 * SECOND);
    }

    fn fill(&mut self, topic: &str, numbers: Range<usize>) {
        self.broker
            .publish_numbers(self.publisher, topic, numbers, Qos::AtLeastOnce);
    }

    /// 128 of these messages fill the leader's cache.
    fn fill_large(&mut self, topic: &str, numbers: Range<usize>) {
        for number in numbers {
            let payload = number.to_string() + &" ".repeat(64 << 10);
            self.broker
                .publish(self.publisher, topic, &payload, Qos::AtLeastOnce);
        }
    }

    fn worker(&mut self, id: &str, filter: &str) -> Client {
        let client = self.broker.client(Version::V5, id);
        let requests = [FilterRequest::new(filter, Qos::AtLeastOnce)];
        self.broker
            .send(client, &Packet::Subscribe(subscribe_packet(1, &requests)));
        client
    }

    fn take(&mut self, worker: Client) -> Vec<Job> {
        let mut jobs = Vec::new();
        self.broker.take_publishes(worker, |publish| {
            let digits = publish.payload.iter().take_while(|it| it.is_ascii_digit());
            let number = digits.fold(0, |number, digit| number * 10 + usize::from(digit - b'0'));
            jobs.push((publish.packet_id.expect("it has QoS 1"), number));
        });
        jobs
    }

    fn answer(&mut self, worker: Client, jobs: &[Job], reason: ReasonCode) {
        for (id, _) in jobs {
            self.broker
                .send(worker, &Packet::Puback(Ack::new(*id, reason)));
        }
    }

    /// Answers deliveries until no more come, and returns their numbers.
    fn answer_all(&mut self, worker: Client, reason: ReasonCode) -> Vec<usize> {
        let mut numbers = Vec::new();
        loop {
            let jobs = self.take(worker);
            if jobs.is_empty() {
                return numbers;
            }
            self.answer(worker, &jobs, reason);
            numbers.extend(jobs.iter().map(|(_, number)| *number));
        }
    }

    fn work(&mut self, worker: Client) -> Vec<usize> {
        self.answer_all(worker, ReasonCode::Success)
    }

    fn refuse(&mut self, worker: Client) -> Vec<usize> {
        self.answer_all(worker, ReasonCode::UnspecifiedError)
    }

    fn stats(&mut self, name: &str) -> StreamStats {
        let (id, query) = (
            ControlRequestId(7),
            AdminQuery::Stream(name.into(), StreamQuery::Stats),
        );
        self.broker
            .control_and_settle(ControlInput::Query { id, query });
        if let Some(ControlOutput::Reply {
            reply: AdminReply::Stream(reply),
            ..
        }) = self.broker.control.pop()
            && let StreamReply::Stats(stats) = *reply
        {
            return stats;
        }
        unreachable!("the leader answers");
    }

    /// Whether a publisher on each shard is refused.
    fn refusals(&mut self) -> [bool; 2] {
        [0, 1].map(|shard| {
            let id = self.broker.id_on(shard, "p");
            let client = self.broker.client(Version::V5, &id);
            self.broker.publish(client, "t/a", "99", Qos::AtLeastOnce);
            self.broker.take(client)[0].contains("QuotaExceeded")
        })
    }
}

fn all(numbers: Range<usize>) -> Vec<usize> {
    numbers.collect()
}

fn sorted(mut numbers: Vec<usize>) -> Vec<usize> {
    numbers.sort_unstable();
    numbers
}

#[test]
fn an_outage_of_ten_minutes_exhausts_no_job() {
    for count in [1, 3] {
        let mut queue = Fixture::new(|_| {});
        let workers: Vec<_> = (0..count)
            .map(|it| queue.worker(&format!("w{it}"), "$queue/q"))
            .collect();
        queue.fill("t/a", 0..5);
        let (mut refused, mut done) = (0, Vec::new());
        for second in 0..665 {
            for worker in &workers {
                if second < 600 {
                    refused += queue.refuse(*worker).len();
                } else {
                    done.extend(queue.work(*worker));
                }
            }
            queue.broker.advance(SECOND);
        }
        assert!((5 * 12..5 * 20).contains(&refused), "{refused}");
        assert_eq!(sorted(done), all(0..5));
    }
}

#[test]
fn an_exhausted_job_is_deleted_only_after_it_is_stored_once_as_a_dead_letter() {
    for crashes in [false, true] {
        let mut queue = Fixture::new(|it| it.deliveries_max = 1);
        let worker = queue.worker("w", "$queue/q");
        queue.fill("t/a", 0..3);
        queue.broker.is_store_stalled = true;
        assert_eq!(queue.refuse(worker), all(0..3));
        queue.broker.advance(3 * SECOND);
        if !crashes {
            queue.broker.resume_store();
            // Its commit includes the deletions.
            queue.fill("t/a", 3..4);
        }
        let mut queue = queue.crashed();
        let depths = ["q", DEAD].map(|name| queue.stats(name).messages);
        assert_eq!(depths, if crashes { [3, 0] } else { [1, 3] });
    }
}

#[test]
fn the_last_attempt_waits_for_a_busy_worker_until_it_leaves() {
    let mut queue = Fixture::new(|it| (it.deliveries_max, it.prefetch) = (3, 1));
    let [busy, broken] = ["busy", "broken"].map(|id| queue.worker(id, "$queue/q"));
    queue.fill("t/a", 0..40);
    for _ in 0..30 {
        let jobs = queue.take(busy);
        queue.answer(busy, &jobs, ReasonCode::Success);
        queue.refuse(broken);
        queue.broker.advance(SECOND);
    }
    assert_eq!(["q", DEAD].map(|name| queue.stats(name).messages), [10, 0]);
    queue.broker.drop_connection(busy);
    for _ in 0..10 {
        queue.refuse(broken);
        queue.broker.advance(SECOND);
    }
    assert_eq!(["q", DEAD].map(|name| queue.stats(name).messages), [0, 10]);
}

#[test]
fn dead_letters_expire() {
    let mut queue =
        Fixture::new(|it| (it.deliveries_max, it.dead_letter_age_max) = (1, 10 * SECOND));
    let worker = queue.worker("w", "$queue/q");
    queue.fill("t/a", 0..3);
    queue.broker.advance(20 * SECOND);
    queue.refuse(worker);
    queue.broker.advance(9 * SECOND);
    assert_eq!(queue.stats(DEAD).messages, 3);
    queue.broker.advance(2 * SECOND);
    assert_eq!(queue.stats(DEAD).dropped, 3);
}

#[test]
fn workers_that_join_a_backlog_each_get_their_prefetch() {
    let mut queue = Fixture::new(|it| it.prefetch = 5);
    queue.fill("t/a", 0..30);
    for id in ["a", "b", "c"] {
        let worker = queue.worker(id, "$queue/q");
        let jobs = queue.take(worker);
        assert_eq!(jobs.len(), 5);
        queue.answer(worker, &jobs[..2], ReasonCode::Success);
        assert_eq!(queue.take(worker).len(), 2);
    }
}

#[test]
fn a_hung_worker_loses_its_jobs_and_gets_none_until_it_answers() {
    let mut queue = Fixture::new(|_| {});
    let hung = queue.worker("hung", "$queue/q");
    queue.fill("t/a", 0..4);
    let (held, good) = (queue.take(hung), queue.worker("good", "$queue/q"));
    queue.broker.advance(29 * SECOND);
    assert!(queue.work(good).is_empty());
    queue.broker.advance(2 * SECOND);
    queue.fill("t/a", 4..8);
    assert_eq!(queue.work(good), all(0..8));
    queue.answer(hung, &held, ReasonCode::Success);
    queue.fill("t/a", 8..10);
    assert_eq!(queue.work(hung).len(), 1);
    assert_eq!(queue.stats("q").messages, 1);
}

#[test]
fn a_slow_worker_has_the_whole_timeout_for_each_job() {
    let mut queue = Fixture::new(|_| {});
    let worker = queue.worker("w", "$queue/q");
    queue.fill("t/a", 0..4);
    for job in queue.take(worker) {
        queue.broker.advance(25 * SECOND);
        queue.answer(worker, &[job], ReasonCode::Success);
    }
    let stats = queue.stats("q");
    assert_eq!((stats.messages, stats.redeliveries), (0, 0));
}

#[test]
fn a_sole_worker_gets_a_forgotten_job_again_and_a_late_acknowledgement_counts() {
    let mut queue = Fixture::new(|_| {});
    let worker = queue.worker("w", "$queue/q");
    queue.fill("t/a", 0..1);
    let first = queue.take(worker);
    queue.broker.advance(33 * SECOND);
    assert_eq!(queue.take(worker).len(), 1);
    queue.answer(worker, &first, ReasonCode::Success);
    assert_eq!(queue.stats("q").messages, 0);
}

#[test]
fn answers_count_after_unsubscribe() {
    for disconnects in [false, true] {
        let mut queue = Fixture::new(|_| {});
        let leaving = queue.worker("leaving", "$queue/q");
        queue.fill("t/a", 0..4);
        let (held, other) = (queue.take(leaving), queue.worker("other", "$queue/q"));
        queue.broker.unsubscribe(leaving, "$queue/q");
        queue.broker.advance(10 * SECOND);
        queue.fill("t/a", 4..6);
        queue.answer(leaving, &held[..3], ReasonCode::Success);
        if disconnects {
            queue.broker.drop_connection(leaving);
        } else {
            queue.answer(leaving, &held[3..], ReasonCode::UnspecifiedError);
        }
        assert_eq!(queue.work(other), [4, 5, 3]);
        let stats = queue.stats("q");
        assert_eq!((stats.messages, stats.readers), (0, 1));
    }
}

#[test]
fn the_backlog_of_an_absent_or_slow_consumer_blocks_no_other_filter() {
    for is_ordered in [false, true] {
        let mut queue = Fixture::new(|it| (it.is_ordered, it.prefetch) = (is_ordered, 2));
        let [slow, fast] = ["slow", "fast"].map(|it| queue.worker(it, &format!("$queue/q/t/{it}")));
        queue.fill_large("t/slow", 0..140);
        queue.fill_large("t/absent", 0..140);
        queue.fill("t/fast", 0..3);
        assert_eq!(queue.work(fast), all(0..3));
        assert_eq!(queue.work(slow), all(0..140));
        let late = queue.worker("late", "$queue/q");
        assert_eq!(queue.work(late), all(0..140));
        assert_eq!(queue.stats("q").messages, 0);
    }
}

#[test]
fn jobs_that_wait_for_a_retry_block_no_others() {
    let mut queue = Fixture::new(|_| {});
    queue.fill_large("t/a", 0..200);
    let worker = queue.worker("w", "$queue/q");
    assert_eq!(queue.refuse(worker), all(0..200));
    queue.fill("t/a", 200..201);
    assert_eq!(queue.work(worker), [200]);
    queue.broker.advance(2 * SECOND);
    assert_eq!(sorted(queue.work(worker)), all(0..200));
    assert_eq!(queue.stats("q").messages, 0);
}

#[test]
fn the_backlog_of_one_key_blocks_no_other_and_keeps_its_order() {
    let mut queue = Fixture::new(|it| it.is_ordered = true);
    queue.fill("t/a", 0..4200);
    queue.fill("t/b", 5000..5003);
    let worker = queue.worker("w", "$queue/q");
    let held = queue.take(worker);
    assert_eq!(held.iter().map(|it| it.1).collect::<Vec<_>>(), [0, 5000]);
    queue.answer(worker, &held[1..], ReasonCode::Success);
    assert_eq!(queue.work(worker), all(5001..5003));
    queue.fill("t/a", 4200..4201);
    queue.answer(worker, &held[..1], ReasonCode::Success);
    assert_eq!(queue.work(worker), all(1..4201));
}

#[test]
fn a_full_queue_refuses_publishers_until_it_has_room_or_is_deleted() {
    let limited = StreamDefinition {
        messages_max: 3,
        ..definition(|it| it.refuses_publishers = true)
    };
    let mut queue = Fixture::on(limited, Disk::new());
    queue.fill("t/a", 0..5);
    queue
        .broker
        .publish(queue.publisher, "t/a", "5", Qos::AtMostOnce);
    assert_eq!(
        (queue.refusals(), queue.stats("q").messages),
        ([true; 2], 3)
    );
    let mut queue = queue.crashed();
    assert_eq!(queue.refusals(), [true; 2]);
    let worker = queue.worker("w", "$queue/q");
    assert_eq!(queue.work(worker), all(0..3));
    assert_eq!(queue.refusals(), [false; 2]);
    assert_eq!(queue.refusals(), [false, true]);
    queue.undeclare();
    assert_eq!(queue.refusals(), [false; 2]);
}

#[test]
fn under_disk_pressure_a_large_queue_refuses_publishers_and_can_be_consumed() {
    let mut queue = Fixture::new(|_| {});
    queue.broker.set_disk_pressure(DiskPressure::High);
    queue.fill_large("t/a", 0..300);
    queue
        .broker
        .publish(queue.publisher, "t/a", "5", Qos::AtMostOnce);
    assert_eq!(
        (queue.refusals(), queue.stats("q").messages),
        ([true; 2], 256)
    );
    queue.broker.set_disk_pressure(DiskPressure::Normal);
    queue.broker.advance(2 * SECOND);
    assert_eq!(queue.refusals(), [false; 2]);
    queue.broker.set_disk_pressure(DiskPressure::Exhausted);
    let worker = queue.worker("w", "$queue/q");
    assert_eq!(queue.work(worker).len(), 258);
    queue.broker.set_disk_pressure(DiskPressure::High);
    assert_eq!(queue.refusals(), [false; 2]);
}

#[test]
fn a_subscription_that_can_never_deliver_is_refused() {
    let mut queue = Fixture::new(|_| {});
    for filter in [
        "$share/g/$stream/q@earliest",
        "$share/g/$queue/q",
        "$queue/$stream/q",
        "$stream/q/other/#",
        "$stream/q/dead",
    ] {
        let codes = queue
            .broker
            .subscribe(queue.publisher, filter, Qos::AtLeastOnce);
        assert_eq!(codes, [ReasonCode::TopicFilterInvalid], "{filter}");
    }
}

#[test]
fn a_start_is_a_unix_time_in_any_unit() {
    let mut queue = Fixture::new(|_| {});
    queue.fill("t/a", 0..2);
    queue.broker.advance(10 * SECOND);
    queue.fill("t/a", 2..4);
    let seconds = queue.stats("q").oldest.0 / 1000 + 5;
    for zeros in ["", "000", "000000", "000000000"] {
        let reader = queue.worker("r", &format!("$stream/q@{seconds}{zeros}"));
        assert_eq!(queue.work(reader), [2, 3], "{zeros}");
    }
}

#[test]
fn the_reader_of_a_deleted_stream_is_told_once_and_can_unsubscribe() {
    let mut queue = Fixture::new(|_| {});
    let clients = ["$stream/q@earliest", "$queue/q"].map(|it| (queue.worker(it, it), it));
    queue.undeclare();
    queue.broker.advance(3 * SECOND);
    assert_eq!(
        queue.broker.messages(clients[0].0),
        [("$stream/q/deleted".to_owned(), "{}".to_owned())]
    );
    for (client, filter) in clients {
        queue.broker.unsubscribe(client, filter);
    }
    assert_eq!(queue.broker.count(|it| it.client_unsubscribe), 2);
}

#[test]
fn messages_without_a_key_replace_no_last_value() {
    for (key, expected) in [
        (MessageKey::UserProperty("k".into()), 4),
        (MessageKey::TopicLevel(2), 3),
    ] {
        let last_value = StreamDefinition {
            key,
            is_last_value: true,
            ..definition(|_| {})
        };
        let mut queue = Fixture::on(last_value, Disk::new());
        queue.fill("t/a", 0..2);
        queue.fill("t/a/key", 2..4);
        assert_eq!(queue.stats("q").messages, expected);
    }
}

#[test]
fn a_key_is_free_only_when_its_dead_letter_is_committed() {
    let mut queue = Fixture::new(|it| {
        (it.is_ordered, it.deliveries_max) = (true, 1);
        it.dead_letter_topic = "dead".try_into().ok();
    });
    let worker = queue.worker("w", "$share/q/t/#");
    queue.fill("t/a", 0..2);
    let first = queue.take(worker);
    assert_eq!(first.len(), 1);
    queue.broker.is_store_stalled = true;
    queue.answer(worker, &first, ReasonCode::UnspecifiedError);
    assert_eq!(queue.take(worker), []);
    queue.broker.resume_store();
    assert_eq!(queue.answer_all(worker, ReasonCode::Success), [1]);
}
