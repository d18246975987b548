//! The kinds of session records and waiting messages, against the fields and numbers that version 0.4.0 wrote.
//!
//! A kind that is not listed here needs a new `FORMAT`, so that older releases refuse the store instead of misreading it.

use scripts_golden::assert_every_variant;
use store_model::{
    ClientSession, DelayedKey, Due, FORMAT, Family, Forward, Number, Operation, PutSession,
    Session, SessionKind, Stored, StreamDeclaration, StreamHead, StreamItem, StreamMetadata,
    UnixMillis,
};
use wire_message::ClientId;

use crate::replicated::fuzz::{Change, Writes};
use crate::replicated::message;

const _: () = assert!(FORMAT == 3, "list the kinds of the new format");

const METADATA: &str = "1 1 0 1 3 0 14 15 16 4 5 6 7 8 9\0site/#\0key";

/// The one record that an operation writes.
fn record(operation: &Operation) -> (Family, Vec<u8>, Vec<u8>) {
    let (family, key, Change::Put(value)) = Writes::of(operation).0.remove(0) else {
        unreachable!("the operation writes a record");
    };
    (family, key, value)
}

#[test]
fn each_kind_of_session_record_keeps_its_fields() {
    let detached_at = Some(UnixMillis(9));
    let of = |client| Session {
        client,
        ..Session::default()
    };
    let partial = Session {
        is_arriving: true,
        ..of("c")
    };
    let mut imported = of("c");
    imported.epoch = u64::MAX;
    let stream = Session {
        expiry_s: u32::MAX,
        ..of("\0stream/s")
    };
    let declaration = StreamDeclaration {
        metadata: StreamMetadata::decode(METADATA),
        undeclared_at: detached_at,
    };
    let kinds = [
        (SessionKind::Client(ClientSession::default()), of("c")),
        (SessionKind::Client(ClientSession::imported()), imported),
        (SessionKind::Partial(ClientSession::default()), partial),
        (
            SessionKind::Ended(detached_at),
            Session {
                detached_at,
                zone: "\0ended",
                ..partial
            },
        ),
        (SessionKind::Stream(Box::default()), stream),
        (
            SessionKind::Stream(Box::new(declaration)),
            Session {
                detached_at,
                username: Some(METADATA),
                ..stream
            },
        ),
        (SessionKind::Spool, of("\0node/n1")),
        (SessionKind::LegacyQueue, of("\0groups")),
    ];
    assert_every_variant!(
        kinds.iter().map(|it| &it.0),
        SessionKind::Client(_),
        SessionKind::Ended(_),
        SessionKind::LegacyQueue,
        SessionKind::Partial(_),
        SessionKind::Spool,
        SessionKind::Stream(_)
    );
    for (kind, fields) in kinds {
        assert_eq!(fields.kind().as_ref(), Ok(&kind));
        let (session, client) = (Number(1), ClientId::new(fields.client));
        let (_, key, value) = record(&Operation::PutSession(Box::new(PutSession {
            session,
            client,
            kind,
        })));
        assert_eq!(Session::read(&key, &value), Ok(fields));
    }
}

/// The number that stands for `due` in a key, and what is read from that key.
fn stored_due(due: Due, number: Number) -> (u64, Due) {
    let (family, key, value) = record(&Operation::Delay {
        number,
        due,
        message: message(),
    });
    let Ok(Stored::Delayed(DelayedKey { due, .. }, _)) = Stored::decode(family, &key, &value)
    else {
        unreachable!("the record is valid");
    };
    let word = key.as_chunks().0[usize::from(family == Family::Outbox)];
    (u64::from_be_bytes(word), due)
}

#[test]
fn each_kind_of_waiting_message_keeps_its_number_and_no_time_becomes_another_kind() {
    let (local, replicated) = (Number(1), Number(1).in_partition(3));
    let at = |time| Due::At(UnixMillis(time));
    let kinds = [
        (Due::OnRestart, local, 0),
        (at(2), local, 2),
        (Due::Now(Forward::Group), local, u64::MAX),
        (Due::Now(Forward::Publish), replicated, 0),
        (Due::Now(Forward::Will), replicated, 1),
        (Due::Now(Forward::Group), replicated, 2),
        (Due::Now(Forward::Delayed), replicated, 3),
        (at(4), replicated, 4),
        (Due::OnNodeLoss, replicated, u64::MAX),
    ];
    assert_every_variant!(
        kinds.iter().map(|it| &it.0),
        Due::OnRestart,
        Due::At(_),
        Due::OnNodeLoss,
        Due::Now(Forward::Publish),
        Due::Now(Forward::Will),
        Due::Now(Forward::Group),
        Due::Now(Forward::Delayed)
    );
    for (due, number, word) in kinds {
        assert_eq!(stored_due(due, number), (word, due));
    }
    assert_eq!(stored_due(at(0), local).1, at(1));
    assert_eq!(stored_due(at(u64::MAX), local).1, at(u64::MAX - 1));
    assert_eq!(stored_due(at(2), replicated).1, at(4));
    assert_eq!(stored_due(at(u64::MAX), replicated).1, at(u64::MAX - 1));
}

#[test]
fn a_stream_with_invalid_metadata_or_offsets_counts_as_damaged() {
    let (mut key, mut value) = (vec![0; 9], Vec::new());
    let cause = |family, key: &[u8], value: &[u8]| {
        Stored::decode(family, key, value)
            .unwrap_err()
            .error
            .to_string()
    };
    Session {
        client: "\0stream/s",
        username: Some("2 0"),
        ..Session::default()
    }
    .write(&key, &mut value);
    assert_eq!(
        cause(Family::Sessions, &key, &value),
        "record has an invalid stream declaration"
    );
    for (first, next) in [(2, 1), (0, u64::MAX)] {
        StreamItem::Head(StreamHead {
            first,
            next,
            ..StreamHead::default()
        })
        .write(Number(1), &mut key, &mut value);
        assert_eq!(
            cause(Family::Streams, &key, &value),
            "record has an invalid offset or count"
        );
    }
}
