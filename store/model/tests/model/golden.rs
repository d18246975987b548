//! Golden bytes of every record version, all of which must stay readable.
//!
//! For a new record version, add a sample and keep the existing ones.

use std::borrow::Cow;
use std::fmt::Write;
use std::num::{NonZeroU32, NonZeroU64};

use store_model::{
    Body, DelayedKey, Due, Entry, EntryKey, ExpirySource, Family, Flight, FlightKey, FlightStage,
    Home, LegacyOwnership, LwwTimestamp, Number, Receipt, ReceiptKey, Session, SessionKey,
    SessionPart, Stored, Subscription, UnixMillis, Will,
};
use wire_message::{Provenance, PublisherId, Qos, Serial, ShardId, TopicRef};
use wire_mqtt::PacketId;

fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        write!(text, "{byte:02x}").expect("writing to a string cannot fail");
    }
    text
}

fn unhex(text: &str) -> Vec<u8> {
    let digits = text.as_bytes().chunks(2);
    let byte = |pair: &[u8]| {
        let pair = str::from_utf8(pair).expect("hexadecimal digits");
        u8::from_str_radix(pair, 16).expect("hexadecimal digits")
    };
    digits.map(byte).collect()
}

fn body() -> Body<'static> {
    Body {
        topic: TopicRef::new("site/7").expect("valid"),
        payload: b"on",
        properties: &[1, 1],
        qos: Qos::ExactlyOnce,
        retain: true,
        expires_at: Some(UnixMillis(1_800_000_000_000)),
        received_at: UnixMillis(1_700_000_000_000),
        publisher: PublisherId(0x0102_0304_0506_0708),
        provenance: Provenance::NONE,
    }
}

fn entry(body: Option<Body<'static>>, share_bytes: u32) -> Stored<'static> {
    let key = EntryKey {
        session: Number(258),
        priority: 5,
        number: Number(515),
    };
    let entry = Entry {
        qos: Qos::AtLeastOnce,
        retain: false,
        packet_id: PacketId::new(9),
        group: NonZeroU64::new(0x1122_3344_5566_7788),
        subscription_ids: Cow::Owned(vec![1, 0x0fff_ffff]),
        share_bytes,
        body,
    };
    Stored::Entry(key, entry)
}

fn flight(stage: FlightStage) -> Stored<'static> {
    let key = FlightKey {
        session: Number(258),
        packet_id: PacketId::new(9).expect("not zero"),
    };
    let rank = Number(771);
    Stored::Flight(key, Flight { stage, rank })
}

fn session_parts() -> Vec<Stored<'static>> {
    let session = Session {
        client: "meter-7",
        username: Some("acme"),
        mount: "t1/",
        expiry_s: 3600,
        detached_at: Some(UnixMillis(1_700_000_000_000)),
        epoch: 0,
        is_arriving: false,
        zone: "",
        lane: None,
        stays: &[],
    };
    let connected = Session {
        username: None,
        detached_at: None,
        ..session
    };
    let subscription = Subscription {
        qos: Qos::ExactlyOnce,
        no_local: true,
        retain_as_published: true,
        retain_handling: 2,
        exclusive: false,
        identifier: NonZeroU32::new(7),
        owes_retained: false,
        position: None,
    };
    let owing = Subscription {
        owes_retained: true,
        ..subscription
    };
    let will = Will {
        body: body(),
        expiry_s: Some(60),
        delay_s: 5,
    };
    let number = Number(258);
    vec![
        Stored::Session(number, session),
        Stored::Session(number, connected),
        Stored::Will(number, will),
        Stored::Subscription(number, "$share/g/site/+", subscription),
        Stored::Subscription(number, "site/+", owing),
    ]
}

/// One sample of each record kind and version.
fn all() -> Vec<Stored<'static>> {
    let mut all = vec![
        Stored::Body(Number(515), body()),
        entry(None, 0),
        entry(None, 40),
        entry(Some(body()), 0),
        flight(FlightStage::Released),
        flight(FlightStage::Sent {
            priority: 5,
            number: Number(515),
        }),
        Stored::Receipt(
            ReceiptKey {
                origin: Number(258),
                packet_id: PacketId::new(9),
                part: Home::new(ShardId(3), 4).expect("the last of four"),
            },
            Receipt {
                parts: 2,
                taken_at: UnixMillis(1_700_000_000_000),
                ticket: None,
                groups: 0,
            },
        ),
        Stored::Retained(body()),
        Stored::Delayed(
            DelayedKey {
                due: Due::At(UnixMillis(1_700_000_060_000)),
                number: Number(515),
            },
            body(),
        ),
        Stored::Next(Number(516)),
        Stored::Dropped(Number(258)),
    ];
    all.extend(session_parts());
    let (time, mark) = (258, 515);
    all.push(Stored::Replica(body(), LwwTimestamp { time, mark }));
    let in_zone = Session {
        client: "meter-8",
        username: None,
        mount: "",
        expiry_s: 60,
        detached_at: None,
        epoch: 3,
        is_arriving: false,
        zone: "field",
        lane: None,
        stays: &[],
    };
    all.push(Stored::Session(Number(259), in_zone));
    let lane = Some(5);
    all.push(Stored::Session(Number(260), Session { lane, ..in_zone }));
    all.push(receipt_of_link(0));
    all.push(receipt_of_link(0x1122_3344_5566_7788));
    let stays = Vec::leak(unhex(STAYS));
    all.push(Stored::Session(Number(261), Session { stays, ..in_zone }));
    let (due, number) = (Due::Now(store_model::Forward::Group), Number(517));
    all.push(Stored::Delayed(DelayedKey { due, number }, body()));
    let epoch = store_model::ClientSession::imported().legacy.epoch;
    all.push(Stored::Session(Number(262), Session { epoch, ..in_zone }));
    let marks = LegacyOwnership::new(ExpirySource::Client, true);
    let of_account = Session {
        username: Some("acme"),
        epoch: marks.epoch,
        lane: marks.lane,
        ..in_zone
    };
    all.push(Stored::Session(Number(263), of_account));
    all
}

/// A residency history as version 0.2 encoded it.
const STAYS: &str = "\
    014eac8b1f0900080706050403020102010000000000000068e5cf8b0100006052e6cf8b010000030000000000\
    0000030300000000000001010302000000000000c4ffffff010000006152e6cf8b010000b6ffffff01000000";

fn receipt_of_link(groups: u64) -> Stored<'static> {
    let key = ReceiptKey {
        origin: Number::of_link(258),
        packet_id: PacketId::new(9),
        part: Home::ALL,
    };
    let (digest, number) = (0x0102_0304_0506_0708, Number(515));
    let receipt = Receipt {
        ticket: Some(store_model::Ticket::new(digest, number)),
        groups,
        ..Receipt::only(UnixMillis(1_700_000_000_000))
    };
    Stored::Receipt(key, receipt)
}

fn part(session: Number, part: SessionPart<'_>, out: &mut Vec<u8>) {
    SessionKey { session, part }.write_to(out);
}

/// Family and key, and the value as this version writes it.
fn bytes_of(stored: &Stored<'_>) -> (Family, Vec<u8>, Vec<u8>) {
    let (mut key, mut value) = (Vec::new(), Vec::new());

    let family = match stored {
        Stored::Body(number, body) => {
            store_model::BodyKey(*number).write_to(&mut key);
            body.write(&key, &mut value);
            Family::Bodies
        }
        Stored::Delayed(place, body) => {
            place.write_to(&mut key);
            body.write(&key, &mut value);
            Family::Delayed
        }
        Stored::Entry(place, entry) => {
            place.write_to(&mut key);
            entry.write(&key, &mut value);
            Family::Queue
        }
        Stored::Flight(place, flight) => {
            place.write_to(&mut key);
            flight.write(&key, &mut value);
            Family::Flight
        }
        Stored::Receipt(place, receipt) => {
            place.write_to(&mut key);
            receipt.write(&key, &mut value);
            Family::Receipts
        }
        Stored::Retained(body) => {
            key.extend_from_slice(body.topic.as_str().as_bytes());
            body.write(&key, &mut value);
            Family::Retained
        }
        Stored::Replica(body, stamp) => {
            key.extend_from_slice(body.topic.as_str().as_bytes());
            body.write_stamped(*stamp, &key, &mut value);
            Family::Retained
        }
        Stored::Session(number, session) => {
            part(*number, SessionPart::Head, &mut key);
            session.write(&key, &mut value);
            Family::Sessions
        }
        Stored::Subscription(number, filter, subscription) => {
            part(*number, SessionPart::Subscription(filter), &mut key);
            subscription.write(&key, &mut value);
            Family::Sessions
        }
        Stored::Will(number, will) => {
            part(*number, SessionPart::Will, &mut key);
            will.write(&key, &mut value);
            Family::Sessions
        }
        Stored::Next(number) => {
            let next = store_model::MetaKey::Next;
            return (Family::Meta, next.as_bytes().into(), next.value(number.0));
        }
        Stored::Dropped(number) => return dropped(*number),
        Stored::Buffered(..)
        | Stored::Format(_)
        | Stored::Pool(_)
        | Stored::Refcount(..)
        | Stored::Quarantine(..)
        | Stored::LogApplied(..)
        | Stored::LogEntry(..)
        | Stored::LogTrimmed(..)
        | Stored::Sequence(..)
        | Stored::Stream(..)
        | Stored::Seed(_) => unreachable!("not among the samples"),
    };
    (family, key, value)
}

/// A session tombstone, which only the writer can encode.
fn dropped(session: Number) -> (Family, Vec<u8>, Vec<u8>) {
    struct Puts(Vec<(Family, Vec<u8>, Vec<u8>)>);
    impl store_model::Sink for Puts {
        fn add(&mut self, _: Family, _: &[u8], _: store_model::Refcount) {}
        fn delete(&mut self, _: Family, _: &[u8]) {}
        fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {
            unreachable!("no partition is cleared");
        }

        fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
            self.0.push((family, key.to_vec(), value.to_vec()));
        }
    }
    let mut puts = Puts(Vec::new());
    let clock = store_model::WallClock::default();
    let mut writer = store_model::Writer::new(clock, Number(0), 0);
    writer.apply(&store_model::Operation::DropSession { session }, &mut puts);
    puts.0
        .pop()
        .expect("the writer notes that the session ended")
}

/// Family, key and value of each of [`all`], in version 1.
const VERSION_1: &str = include_str!("version_1.txt");

#[test]
fn records_of_version_1_are_read() {
    assert_eq!(VERSION_1.lines().count(), all().len());
    for (sample, line) in all().into_iter().zip(VERSION_1.lines()) {
        let fields: Vec<_> = line.split(' ').collect();
        let [name, key, value] = fields[..] else {
            unreachable!("three fields a line");
        };
        let family = Family::ALL.into_iter().find(|family| family.name() == name);
        let (key, value) = (unhex(key), unhex(value));
        let family = family.expect("the name of a family");
        assert_eq!(Stored::decode(family, &key, &value), Ok(sample));
    }
}

#[test]
fn only_the_sample_with_the_mark_of_an_account_belongs_to_one() {
    let records = VERSION_1.lines().filter_map(|line| {
        let (key, value) = line.strip_prefix("sessions ")?.split_once(' ')?;
        Some((unhex(key), unhex(value)))
    });
    let mut owners = Vec::new();
    for (key, value) in records {
        if let Ok(Stored::Session(number, session)) = Stored::decode(Family::Sessions, &key, &value)
        {
            let kind = session.kind().expect("it is no stream");
            let owned = kind.as_client().filter(|it| it.is_of_account());
            owners.extend(owned.map(|it| (number, it.username.clone())));
        }
    }
    assert_eq!(owners, [(Number(263), Some("acme".into()))]);
}

#[test]
fn records_are_written_as_they_were() {
    let mut written = String::new();
    for sample in &all() {
        let (family, key, value) = bytes_of(sample);
        let (name, key, value) = (family.name(), hex(&key), hex(&value));
        writeln!(written, "{name} {key} {value}").expect("writing to a string cannot fail");
    }
    assert_eq!(written, VERSION_1);
}

/// The first sample with a provenance, between its topic and its properties.
const BODY_WITH_PROVENANCE: &str = "\
    01b22d01b6736974652f378877665544332211076d657465722d370461636d6501016f6ee1ffffff060000\
    00f4ffffff02000000eeffffff0200000000505c18a30100000068e5cf8b010000080706050403020106";

#[test]
fn a_provenance_extends_a_body_of_version_1() {
    let named = Serial::new(0x1122_3344_5566_7788).with_names(("meter-7", Some("acme")));
    let provenance = Provenance::new(&named);
    let sample = Stored::Body(
        Number(515),
        Body {
            provenance,
            ..body()
        },
    );
    let (family, key, value) = bytes_of(&sample);
    assert_eq!(hex(&value), BODY_WITH_PROVENANCE);
    assert_eq!(Stored::decode(family, &key, &value), Ok(sample));
}
