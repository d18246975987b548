//! Golden samples of the log entries and import items that nodes exchange, and mutations of them.

#[path = "../../fuzz/replicated.rs"]
pub(crate) mod fuzz;

use std::num::{NonZeroU32, NonZeroU64};
use std::sync::Arc;

use scripts_golden::{Samples, assert_every_variant, check_decoder};
use store_model::{
    Append, Body, BufferKey, ClientSession, DelayedKey, Due, Enqueue, EntryPlace, Family, Flight,
    FlightStage, Home, ImportItem, ImportRecord, ImportedSession, IndexUpdate, LegacyOwnership,
    LogEncoder, LogEntry, Number, Operation, Origin, ProducerKey, PutSequence, PutSubscription,
    PutWill, Queued, Receipt, Release, SessionKind, Stored, StoredEntry, StoredSession,
    StoredSubscription, StoredWill, StreamHead, StreamItem, StreamPosition, StreamRecord,
    StreamSummary, StreamUpdate, StreamWrite, Subscription, Ticket, UnixMillis,
};
use wire_message::{
    ClientId, Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, TopicRef,
};
use wire_mqtt::PacketId;

use fuzz::{CLOCK, Change, Writes};

const PARTITION: u16 = 3;
const SESSION: Number = Number(258).in_partition(PARTITION);
const NUMBER: Number = Number(515).in_partition(PARTITION);
const TIME: UnixMillis = UnixMillis(1_700_000_060_000);
const ORIGIN: Origin = Origin {
    number: SESSION,
    packet_id: Some(PacketId::MIN),
};
const LATEST: StreamSummary = StreamSummary {
    offset: 1,
    key: 2,
    bytes: 3,
};
const HEAD: StreamHead = StreamHead {
    id: 1,
    first: 2,
    next: 3,
    trimmed: 4,
    compacted: 5,
    messages: 6,
    bytes: 7,
    oldest: UnixMillis(8),
    newest: UnixMillis(9),
    dropped: 10,
    redeliveries: 11,
    dead_letters: 12,
};

pub(crate) fn message() -> Arc<Message> {
    let message = MessageRef {
        topic: TopicRef::new("site/7").expect("valid"),
        payload: b"on",
        properties: &[1, 1],
        qos: Qos::ExactlyOnce,
        retain: true,
        expiry: Expiry::at(Instant::from_secs(90)),
        received_at: Instant::from_secs(2),
        publisher: PublisherId(0x0102_0304_0506_0708),
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}

fn append() -> Append {
    Append {
        action: "http:sink".into(),
        order_key: 1,
        created: TIME,
        rule: "rule".into(),
        output: Box::new(*b"out\0put"),
    }
}

fn queued(session: Number) -> Queued {
    Queued {
        session,
        priority: 5,
        qos: Qos::AtLeastOnce,
        retain: true,
        packet_id: PacketId::new(9),
        group: NonZeroU64::new(6),
        subscription_ids: vec![7, 8],
    }
}

fn record() -> StreamRecord {
    StreamRecord {
        offset: 1,
        time: TIME,
        key: 2,
        failures: 3,
        message: message(),
    }
}

fn subscription(position: Option<StreamPosition>) -> Subscription {
    Subscription {
        qos: Qos::ExactlyOnce,
        no_local: true,
        retain_as_published: false,
        retain_handling: 1,
        exclusive: false,
        identifier: NonZeroU32::new(7),
        owes_retained: false,
        position,
    }
}

fn session() -> StoredSession {
    StoredSession {
        number: SESSION,
        client: ClientId::new("meter-7"),
        other_spellings: Vec::new(),
        kind: SessionKind::Client(ClientSession {
            username: Some("acme".into()),
            mount: "t1/".into(),
            expiry_s: 3600,
            detached_at: Some(TIME),
            zone: "field".into(),
            legacy: LegacyOwnership {
                epoch: 4,
                lane: Some(5),
            },
        }),
        will: Some(StoredWill {
            message: Arc::unwrap_or_clone(message()),
            expiry_s: Some(60),
            delay_s: 5,
        }),
        subscriptions: vec![StoredSubscription {
            filter: "site/+".into(),
            subscription: subscription(Some(StreamPosition::at(1, 2))),
        }],
        stream: Some(Box::new(HEAD)),
    }
}

fn session_operations() -> Vec<(&'static str, Operation)> {
    let (head, session, packet_id) = (session().head(), SESSION, PacketId::MIN);
    let subscribe = |position| {
        Operation::PutSubscription(Box::new(PutSubscription {
            session,
            filter: "site/+".into(),
            subscription: subscription(position),
        }))
    };
    let will = PutWill {
        session,
        message: message(),
        expiry_s: Some(60),
        delay_s: 5,
    };
    let flight = |stage| Operation::PutFlight {
        session,
        packet_id,
        flight: Flight {
            stage,
            rank: Number(771),
        },
    };
    vec![
        ("put-session", Operation::PutSession(Box::new(head))),
        ("drop-session", Operation::DropSession { session }),
        ("put-subscription", subscribe(None)),
        (
            "put-stream-position",
            subscribe(Some(StreamPosition::at(1, 2))),
        ),
        (
            "drop-subscription",
            Operation::DropSubscription {
                session,
                filter: "site/+".into(),
            },
        ),
        ("put-will", Operation::PutWill(Box::new(will))),
        ("drop-will", Operation::DropWill { session }),
        (
            "put-flight-sent",
            flight(FlightStage::Sent {
                priority: 5,
                number: Number(515),
            }),
        ),
        ("put-flight-released", flight(FlightStage::Released)),
        ("drop-flight", Operation::DropFlight { session, packet_id }),
    ]
}

fn queue_operations() -> Vec<(&'static str, Operation)> {
    let (origin, part, number) = (ORIGIN, Home::ALL, Number(515));
    let receipt = Receipt {
        ticket: Some(Ticket::new(1, number)),
        ..Receipt::only(TIME)
    };
    let enqueue = |entries: Vec<_>, receipt| {
        Operation::Enqueue(Box::new(Enqueue {
            number,
            message: message(),
            entries: entries.into(),
            receipt,
        }))
    };
    let remove = |is_shared| {
        Operation::Remove(EntryPlace {
            session: SESSION,
            priority: 5,
            number,
            is_shared,
        })
    };
    let several = vec![queued(SESSION), queued(Number(259).in_partition(PARTITION))];
    vec![
        ("enqueue", enqueue(vec![queued(SESSION)], None)),
        (
            "enqueue-shared",
            enqueue(several, Some((origin, part, Receipt::only(TIME)))),
        ),
        ("remove", remove(false)),
        ("remove-shared", remove(true)),
        (
            "put-receipt",
            Operation::PutReceipt {
                origin,
                part,
                receipt,
            },
        ),
        ("drop-receipt", Operation::DropReceipt { origin, part }),
    ]
}

fn partition_operations() -> Vec<(&'static str, Operation)> {
    let (number, due) = (NUMBER, Due::At(TIME));
    let sequence = PutSequence {
        producer: 1,
        sequence: 2,
        partitions: vec![PARTITION],
    };
    let release = Release {
        action: "http:sink".into(),
        positions: vec![number],
    };
    let update = StreamUpdate {
        head: HEAD,
        removed: vec![LATEST],
        latest: vec![LATEST],
    };
    vec![
        ("put-sequence", Operation::PutSequence(Box::new(sequence))),
        (
            "delay",
            Operation::Delay {
                number,
                due,
                message: message(),
            },
        ),
        ("drop-delayed", Operation::DropDelayed { due, number }),
        ("append", Operation::AppendAt(number, Box::new(append()))),
        ("release", Operation::Release(Box::new(release))),
        (
            "stream-index",
            Operation::Stream(
                SESSION,
                StreamWrite::Index(Box::new(IndexUpdate {
                    removed: vec![1],
                    segment: 2,
                    end: 16_390,
                    postings: vec![0x3_0001_4005],
                })),
            ),
        ),
        (
            "stream-put",
            Operation::Stream(SESSION, StreamWrite::Put(record())),
        ),
        (
            "stream-update",
            Operation::Stream(SESSION, StreamWrite::Update(Box::new(update))),
        ),
    ]
}

fn operations() -> Vec<(&'static str, Operation)> {
    let all = [
        session_operations(),
        queue_operations(),
        partition_operations(),
    ]
    .concat();
    assert_every_variant!(
        all.iter().map(|it| &it.1),
        Operation::AppendAt(..), Operation::Release(_),
        Operation::Delay { .. }, Operation::DropDelayed { .. },
        Operation::Enqueue(_), Operation::Remove(_),
        Operation::PutFlight { .. }, Operation::DropFlight { .. },
        Operation::PutReceipt { .. }, Operation::DropReceipt { .. },
        Operation::PutSession(_), Operation::DropSession { .. },
        Operation::PutSubscription(_), Operation::DropSubscription { .. },
        Operation::PutWill(_), Operation::DropWill { .. },
        Operation::Stream(_, StreamWrite::Put(_)), Operation::Stream(_, StreamWrite::Update(_)),
        Operation::Stream(_, StreamWrite::Index(_)), Operation::PutSequence(_)
        => except Operation::Append(_) | Operation::ApplyLog { .. }
            | Operation::BeginSnapshot { .. }
            | Operation::ClearPartition { .. } | Operation::DropRetained(_)
            | Operation::FinishSnapshot { .. } | Operation::PutReplica { .. }
            | Operation::PutRetained(_) | Operation::TrimLog { .. } | Operation::WriteLog(_)
            | Operation::WriteSnapshot(..)
    );
    all
}

#[test]
fn log_entries_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "entry");
    let mut writes = Vec::new();
    for (name, operation) in operations() {
        let expected = Writes::of(&operation);
        let entries = LogEncoder::new(CLOCK).encode(vec![operation], Number(1024), &mut Vec::new());
        let [(PARTITION, data)] = &entries[..] else {
            panic!("{name}: {entries:?}")
        };
        let sample = samples.pin(name, data);
        assert_eq!(LogEntry::next_number(&sample), Some(Number(1024)));
        assert_eq!(Writes::of_entry(&sample), expected, "{name}");
        writes.extend(expected.0);
    }
    for family in Family::PARTITIONED {
        assert!(
            writes.iter().any(|it| it.0 == family),
            "no sample of {family:?}"
        );
    }
    let mut records = Vec::new();
    for (family, key, change) in &writes {
        if let Change::Put(value) = change {
            records.push(Stored::decode(*family, key, value).unwrap());
        }
    }
    // `golden.rs` compares the records that a standalone node has too.
    let (append, record) = (append(), record());
    let body = Body::of(&Message::as_ref(&record.message), CLOCK);
    for expected in [
        Stored::Sequence(
            ProducerKey {
                partition: PARTITION,
                producer: 1,
            },
            2,
        ),
        Stored::Delayed(
            DelayedKey {
                due: Due::At(TIME),
                number: NUMBER,
            },
            body,
        ),
        Stored::Buffered(
            BufferKey {
                action: "http:sink",
                position: NUMBER,
            },
            append.entry(),
        ),
        Stored::Stream(SESSION, StreamItem::Entry(record.entry(CLOCK))),
        Stored::Stream(SESSION, StreamItem::Head(HEAD)),
        Stored::Stream(SESSION, StreamItem::Latest(LATEST)),
    ] {
        assert!(records.contains(&expected), "{expected:?}");
    }
}

#[test]
fn import_items_match_their_samples() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "import");
    let client = ClientId::new("meter-7");
    let entry = StoredEntry {
        queued: queued(SESSION),
        number: Number(515),
        is_shared: false,
        message: message(),
    };
    let session = ImportedSession {
        session: session(),
        released: vec![PacketId::MIN],
        received: vec![PacketId::MAX],
    };
    let records = [
        ("buffered", ImportRecord::Buffered(Box::new(append()))),
        ("entry", ImportRecord::Entry(client.clone(), entry)),
        ("group", ImportRecord::Group(3, message())),
        ("outbox", ImportRecord::Outbox(Due::At(TIME), message())),
        ("session", ImportRecord::Session(Box::new(session))),
        ("spooled", ImportRecord::Spooled(message())),
        ("stream", ImportRecord::Stream(client, 3, record())),
    ];
    assert_every_variant!(
        records.iter().map(|it| &it.1),
        ImportRecord::Buffered(_),
        ImportRecord::Entry(..),
        ImportRecord::Group(..),
        ImportRecord::Outbox(..),
        ImportRecord::Session(_),
        ImportRecord::Spooled(_),
        ImportRecord::Stream(..)
    );
    for (name, record) in records {
        let item = ImportItem {
            producer: 1,
            sequence: 2,
            record,
        };
        let mut encoded = Vec::new();
        item.encode(CLOCK, &mut encoded);
        let sample = samples.pin(name, &encoded);
        assert_eq!(ImportItem::decode(&mut &sample[..], CLOCK), Some(item));
    }
}

#[test]
fn mutated_log_entries_are_rejected_or_applied_completely() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "entry", |input| {
        allocation_counter::measure(|| fuzz::entry(input)).bytes_max
    });
}

#[test]
fn mutated_import_items_are_rejected_or_round_trip() {
    check_decoder(env!("CARGO_MANIFEST_DIR"), "import", |input| {
        allocation_counter::measure(|| fuzz::import(input)).bytes_max
    });
}
