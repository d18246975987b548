//! Streams: what the configuration may do to their messages, reused offsets, the topic index and lag.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AdminQuery, AdminReply, ControlInput, ControlOutput, ControlRequestId, MessageKey,
    STREAM_GRACE_PERIOD, Settings, StreamCommand, StreamDefinition, StreamMismatch, StreamQuery,
    StreamReply, StreamStats,
};
use store_memory::{Disk, Image};
use store_model::{Family, Sink as _, Stored, StreamItem};
use wire_message::Qos;
use wire_mqtt::{FilterRequest, Packet, Version};

use super::clients::subscribe_packet;
use super::harness::{Broker, Client};
use super::stored::resume;

const SECOND: Duration = Duration::from_secs(1);
const RESET: &str = r#"{"skipped":0,"reset":true}"#;
const DELETE: StreamQuery = StreamQuery::Command(StreamCommand::Delete);

/// A broker with two shards, in which the stream `s` may be declared.
struct Fixture(Broker);

pub(crate) fn plain() -> StreamDefinition {
    StreamDefinition {
        name: "s".into(),
        filter: "t/#".try_into().expect("the filter is valid"),
        age_max: Duration::MAX,
        bytes_max: u64::MAX,
        messages_max: u64::MAX,
        key: MessageKey::Topic,
        is_last_value: false,
        queue: None,
    }
}

fn limited(messages_max: u64) -> StreamDefinition {
    StreamDefinition {
        messages_max,
        ..plain()
    }
}

impl Fixture {
    fn with_messages(count: usize) -> Self {
        let mut stream = Self::on(&[plain()], Disk::new());
        stream.fill("t/a", 0..count);
        stream
    }

    fn on(declared: &[StreamDefinition], disk: Disk) -> Self {
        let settings = Settings {
            streams: declared.into(),
            ..Settings::default()
        };
        let mut broker = Broker::stored(settings, 2, disk);
        broker.set_room(1 << 30);
        broker.advance(SECOND);
        Self(broker)
    }

    fn restart(&mut self, declared: &[StreamDefinition]) {
        *self = Self::on(declared, self.0.crash());
    }

    fn declare(&mut self, declared: &[StreamDefinition]) {
        for shard in 0..2 {
            self.0
                .control_input(shard, ControlInput::Streams(Arc::from(declared)));
        }
        self.0.advance(SECOND);
    }

    /// Moves the clock without running the timers in between.
    fn skip(&mut self, time: Duration) {
        self.0.now = self.0.now + time;
        self.0.advance(SECOND);
    }

    fn fill(&mut self, topic: &str, numbers: Range<usize>) {
        let publisher = self.0.client(Version::V5, "publisher");
        self.0
            .publish_numbers(publisher, topic, numbers, Qos::AtLeastOnce);
    }

    fn reader(&mut self, id: &str, filter: &str) -> Client {
        let (client, _) = resume(&mut self.0, id);
        let requests = [FilterRequest::new(filter, Qos::AtMostOnce)];
        self.0
            .send(client, &Packet::Subscribe(subscribe_packet(1, &requests)));
        client
    }

    fn resume_reader(&mut self) -> Vec<String> {
        let (client, _) = resume(&mut self.0, "r");
        self.0.advance(SECOND);
        let payloads = self.0.payloads(client);
        self.0.drop_connection(client);
        payloads
    }

    fn ask(&mut self, query: StreamQuery) -> StreamReply {
        let (id, query) = (ControlRequestId(1), AdminQuery::Stream("s".into(), query));
        self.0.control.clear();
        self.0.control_and_settle(ControlInput::Query { id, query });
        self.0.advance(4 * SECOND);
        for output in self.0.control.drain(..) {
            if let ControlOutput::Reply {
                reply: AdminReply::Stream(reply),
                ..
            } = output
            {
                return *reply;
            }
        }
        unreachable!("a query is answered");
    }

    fn stats(&mut self) -> StreamStats {
        let StreamReply::Stats(stats) = self.ask(StreamQuery::Stats) else {
            unreachable!("the stream is declared");
        };
        stats
    }

    fn mismatches(&mut self) -> Vec<StreamMismatch> {
        let mut all = Vec::new();
        for shard in 0..2 {
            if let AdminReply::StreamMismatches(found) =
                self.0.query(shard, AdminQuery::StreamMismatches)
            {
                all.extend(found.iter().map(|it| it.1));
            }
        }
        all
    }

    /// Ends the broker after a commit, and returns its records.
    fn image(&mut self) -> Image {
        self.0.advance(SECOND);
        self.0
            .offline_subscriber("committer", "other", Qos::AtLeastOnce);
        self.fill("other", 0..1);
        self.0.crash().recovered()
    }
}

fn index_keys(image: &Image) -> Vec<Vec<u8>> {
    let all = image.prefixed(Family::Streams, &[]);
    all.filter(|(key, value)| {
        matches!(
            Stored::decode(Family::Streams, key, value),
            Ok(Stored::Stream(_, StreamItem::Index(_)))
        )
    })
    .map(|(key, _)| key.to_vec())
    .collect()
}

#[test]
fn an_undeclared_stream_is_recoverable_for_the_grace_period() {
    for (absence, messages) in [
        (STREAM_GRACE_PERIOD / 24 * 23, 3),
        (STREAM_GRACE_PERIOD + 9 * SECOND, 0),
    ] {
        let mut stream = Fixture::with_messages(3);
        stream.declare(&[]);
        stream.fill("t/a", 3..5);
        let pending = stream.mismatches();
        assert!(matches!(pending[..], [StreamMismatch::Undeclared(_)]));
        stream.restart(&[]);
        assert_eq!(stream.mismatches(), pending);
        stream.skip(absence);
        stream.declare(&[plain()]);
        assert_eq!(
            (stream.stats().messages, stream.mismatches()),
            (messages, vec![])
        );
    }
}

#[test]
fn a_deletion_is_confirmed_only_when_it_is_committed() {
    let mut stream = Fixture::with_messages(3);
    assert_eq!(stream.ask(DELETE), StreamReply::Unavailable);
    assert_eq!(stream.stats().messages, 3);
    stream.declare(&[]);
    stream.0.is_store_stalled = true;
    assert_eq!(stream.ask(DELETE), StreamReply::Unavailable);
    // Like a new leader, it has never seen the declaration.
    stream.restart(&[]);
    assert_eq!(stream.mismatches().len(), 1);
    assert_eq!(stream.ask(DELETE), StreamReply::Stored(None));
    stream.restart(&[plain()]);
    assert_eq!(stream.stats().next, 0);
}

#[test]
fn stored_immutable_fields_apply_until_the_stream_is_empty() {
    let mut stream = Fixture::with_messages(3);
    stream.restart(&[StreamDefinition {
        is_last_value: true,
        ..plain()
    }]);
    stream.fill("t/a", 3..5);
    assert_eq!(stream.stats().messages, 5);
    assert_eq!(stream.mismatches(), [StreamMismatch::Field("is_lastvalue")]);
    stream.ask(StreamQuery::Purge);
    stream.fill("t/a", 5..8);
    assert_eq!((stream.stats().messages, stream.mismatches()), (1, vec![]));
}

#[test]
fn lower_limits_wait_for_a_confirmation_or_the_grace_period() {
    let mut stream = Fixture::with_messages(9);
    stream.restart(&[StreamDefinition {
        bytes_max: 1,
        ..plain()
    }]);
    assert!(matches!(
        stream.mismatches()[..],
        [StreamMismatch::Limits(_)]
    ));
    stream.declare(&[StreamDefinition {
        age_max: SECOND / 100,
        ..limited(1)
    }]);
    stream.declare(&[limited(9)]);
    assert_eq!((stream.stats().messages, stream.mismatches()), (9, vec![]));
    stream.declare(&[limited(5)]);
    stream.fill("t/a", 9..12);
    stream.0.advance(SECOND);
    assert_eq!(stream.stats().messages, 9);
    stream.ask(StreamQuery::Command(StreamCommand::ApplyLimits));
    stream.declare(&[limited(2)]);
    assert_eq!(stream.stats().messages, 5);
    stream.skip(STREAM_GRACE_PERIOD);
    assert_eq!((stream.stats().messages, stream.mismatches()), (2, vec![]));
}

#[test]
fn a_reader_is_told_when_lost_offsets_are_used_again() {
    let mut stream = Fixture::with_messages(2);
    stream.reader("r", "$stream/s@earliest");
    let backup = stream.image();
    let mut stream = Fixture::on(&[plain()], Disk::holding(backup.clone()));
    stream.fill("t/a", 2..4);
    assert_eq!(stream.resume_reader(), ["2", "3"]);
    let mut image = stream.image();
    image.delete_range(Family::Streams, &[0], &[255]);
    for (key, value) in backup.prefixed(Family::Streams, &[]) {
        image.put(Family::Streams, key, value);
    }
    let mut stream = Fixture::on(&[plain()], Disk::holding(image));
    stream.fill("t/a", 7..10);
    assert_eq!(stream.resume_reader(), [RESET, "7", "8", "9"]);
    assert!(stream.resume_reader().is_empty());
}

#[test]
fn the_reader_of_a_deleted_stream_is_told_of_its_successor() {
    let mut stream = Fixture::with_messages(1);
    stream
        .0
        .offline_subscriber("r", "$stream/s", Qos::AtMostOnce);
    stream.declare(&[]);
    stream.ask(DELETE);
    stream.declare(&[plain()]);
    stream.fill("t/a", 5..7);
    assert_eq!(stream.resume_reader(), [RESET, "5", "6"]);
}

#[test]
fn an_offline_reader_has_lag() {
    let mut stream = Fixture::with_messages(2);
    stream
        .0
        .offline_subscriber("r", "$stream/s", Qos::AtMostOnce);
    stream.fill("t/a", 0..50);
    stream.restart(&[plain()]);
    let stats = stream.stats();
    assert_eq!((stats.readers, stats.lag), (0, 50));
    assert_eq!(stream.resume_reader().len(), 50);
    stream.0.advance(2 * SECOND);
    assert_eq!(stream.stats().lag, 0);
}

#[test]
fn live_readers_get_their_topics_at_once_and_no_gap_for_others() {
    let mut stream = Fixture::on(&[limited(1)], Disk::new());
    let readers = ["t/a", "t/+", "t/c/#"].map(|it| stream.reader(it, &format!("$stream/s/{it}")));
    for (number, topic) in ["t/a", "t/b", "t/a", "t/b/c", "t/c"]
        .into_iter()
        .enumerate()
    {
        stream.0.advance(SECOND / 3);
        stream.fill(topic, number..number + 1);
    }
    assert_eq!(
        readers.map(|it| stream.0.payloads(it).concat()),
        ["02", "0124", "4"]
    );
}

#[test]
fn a_stream_without_an_index_gets_one_after_the_start() {
    let mut stream = Fixture::with_messages(1100);
    stream.fill("t/b", 0..2);
    let mut image = stream.image();
    let keys = index_keys(&image);
    assert!(!keys.is_empty());
    for key in &keys {
        image.delete(Family::Streams, key);
    }
    let mut stream = Fixture::on(&[plain()], Disk::holding(image));
    stream.fill("t/b", 2..3);
    let reader = stream.reader("r", "$stream/s@earliest/t/b");
    assert_eq!(stream.0.payloads(reader), ["0", "1", "2"]);
    assert_eq!(index_keys(&stream.image()), keys);
}
