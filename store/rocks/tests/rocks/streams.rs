//! Restoring a stream into a store that has one of the same name.

use std::ops::Range;
use std::path::Path;

use store_model::{
    Answer, Family, Number, Operation, Read, Reader, StreamHead, StreamRecord, StreamUpdate,
    StreamWrite, UnixMillis, WallClock, stream_client,
};
use store_rocks::{Database, Existing, Settings, import};

use crate::operations::{message, put_session};
use crate::rig::{OPTIONS, start, stored, write};

/// Stores the stream `id`, whose earlier messages were purged.
fn store(folder: &Path, (id, offsets): (u64, Range<u64>)) {
    let Operation::PutSession(mut session) = put_session(1) else {
        unreachable!("it writes a session");
    };
    session.client = stream_client("s");
    let mut operations = vec![Operation::PutSession(session)];
    let first = offsets.start;
    let mut head = StreamHead {
        id,
        first,
        next: first,
        trimmed: first,
        ..StreamHead::default()
    };
    for offset in offsets {
        let record = StreamRecord {
            offset,
            time: UnixMillis(offset),
            key: 0,
            failures: 0,
            message: message("t", b"x"),
        };
        head.append(record.summary(), record.time);
        operations.push(Operation::Stream(Number(1), StreamWrite::Put(record)));
    }
    let update = Box::new(StreamUpdate {
        head,
        ..StreamUpdate::default()
    });
    operations.push(Operation::Stream(Number(1), StreamWrite::Update(update)));
    let (_store, mut ports) = start(folder, 1, Settings::default());
    write(&mut ports[0], 1, operations);
}

#[test]
fn a_restore_removes_no_message_of_a_stream() {
    let (source, mut archive) = (crate::file_locks::tempdir().unwrap(), Vec::new());
    store(source.path(), (7, 0..5));
    Database::open_to_read(source.path(), OPTIONS)
        .unwrap()
        .export(&mut archive)
        .unwrap();
    // The present stream; then the ID, messages and next offset of the result, and the streams left out.
    for (present, expected) in [
        ((7, 0..9), (7, 9, 9, 0)),
        ((7, 7..9), (7, 7, 9, 0)),
        ((7, 0..2), (7, 5, 5, 0)),
        ((9, 3..3), (7, 5, 5, 0)),
        ((9, 0..2), (9, 2, 2, 1)),
    ] {
        let target = crate::file_locks::tempdir().unwrap();
        store(target.path(), present);
        let imported =
            import(target.path(), OPTIONS, &mut &archive[..], Existing::Replace).unwrap();
        let (image, read) = (
            stored(target.path()),
            Read::Sessions {
                after: None,
                until: None,
            },
        );
        let Ok(Answer::Sessions(page)) = Reader::new(&image, WallClock::default()).answer(&read)
        else {
            unreachable!("an image is always readable");
        };
        assert_eq!(page.sessions.len(), 1);
        let head = page.sessions[0].stream.as_ref().unwrap();
        assert_eq!(
            (head.id, head.messages, head.next, imported.streams_left_out),
            expected
        );
        let prefix = [&page.sessions[0].number.0.to_be_bytes()[..], &[0]].concat();
        assert_eq!(
            image.prefixed(Family::Streams, &prefix).count() as u64,
            head.messages
        );
    }
}
