//! Merges the streams that an import has brought with those of the same name, so that no stored message is lost.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use store_model::{
    Answer, Family, Number, Operation, PutSession, Read, Reader, Sink as _, Source as _, Stored,
    StoredSession, StreamEntry, StreamHead, StreamItem, WallClock, Writer, stream_name,
};
use tracing::warn;

use super::ImportError;
use crate::limits::IMPORT_GROUP_BYTES;
use crate::view::View;
use crate::{Database, Group};

/// A stream's session record and head.
type Stream = (StoredSession, StreamHead);

/// Leaves one stream of each name. Returns the number of imported streams that were left out.
pub(crate) fn merge_streams(database: &Database) -> Result<u64, ImportError> {
    let mut left_out = 0;
    let mut by_name = BTreeMap::<String, Stream>::new();
    // An imported stream has the higher number, and comes later.
    for imported in streams(database)? {
        let name = stream_name(imported.0.client.as_str())
            .unwrap_or_default()
            .to_owned();
        let Some(mut present) = by_name.remove(&name) else {
            by_name.insert(name, imported);
            continue;
        };
        let (mut group, mut dropped) = (database.group(), imported.0.number);
        if present.1.id == imported.1.id {
            add_missing(database, &mut present, &imported, &mut group)?;
        } else if present.1.messages == 0 {
            (dropped, present) = (present.0.number, imported);
        } else if imported.1.messages > 0 {
            left_out += 1;
            warn!(
                code = "stream_not_restored",
                name,
                "An archived stream was left out, because another stream of that name has messages"
            );
        }
        apply(&Operation::DropSession { session: dropped }, &mut group);
        database.write_synced(&group)?;
        by_name.insert(name, present);
    }
    Ok(left_out)
}

/// The streams outside partitions, by number.
fn streams(database: &Database) -> Result<Vec<Stream>, ImportError> {
    let view = View::of(database);
    let mut reader = Reader::new(&view, WallClock::default());
    let (mut found, mut after) = (Vec::new(), None);
    while let Answer::Sessions(page) = reader.answer(&Read::Sessions { after, until: None })? {
        for mut session in page.sessions {
            if let Some(head) = session.stream.take()
                && session.number.partition().is_none()
            {
                found.push((session, *head));
            }
        }
        after = page.after;
        if after.is_none() {
            break;
        }
    }
    Ok(found)
}

/// Copies the messages that the present copy of a stream has lost to retention or a purge, or has never had.
fn add_missing(
    database: &Database,
    (present, head): &mut Stream,
    (imported, archived): &Stream,
    group: &mut Group<'_>,
) -> Result<(), ImportError> {
    let (stream, known) = (present.number, head.trimmed..head.next);
    let (mut key, mut value, mut copied) = (Vec::new(), Vec::new(), Ok(()));
    let (view, prefix, before) = (
        View::of(database),
        imported.number.0.to_be_bytes(),
        head.messages,
    );
    let mut copy = |entry: StreamEntry<'_>| -> Result<(), ImportError> {
        StreamItem::Entry(entry).write(stream, &mut key, &mut value);
        if view.value(Family::Streams, &key)?.is_none() {
            group.put(Family::Streams, &key, &value);
            head.messages += 1;
            head.bytes += entry.summary().bytes;
        }
        if group.size_bytes() >= IMPORT_GROUP_BYTES {
            database.write_unsynced(group)?;
            group.clear();
        }
        Ok(())
    };
    view.walk(
        Family::Streams,
        &prefix,
        Bound::Unbounded,
        &mut |from, bytes| {
            if let Ok(Stored::Stream(_, StreamItem::Entry(entry))) =
                Stored::decode(Family::Streams, from, bytes)
                && !known.contains(&entry.summary().offset)
            {
                copied = copy(entry);
            }
            if copied.is_ok() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        },
    )?;
    copied?;
    if head.messages > before {
        head.first = head.first.min(archived.first);
        head.oldest = head.oldest.min(archived.oldest);
        // The key index and the topic index are built again.
        head.compacted = head.compacted.min(head.first);
        StreamItem::delete_index(stream, group);
        if archived.next >= head.trimmed {
            // No gap is left between the two copies, except one that the archive has.
            head.trimmed = archived.trimmed;
        }
    }
    if archived.next > head.next {
        (head.next, head.newest) = (archived.next, head.newest.max(archived.newest));
        // The positions of the archive's readers refer to the epochs in its record.
        let record = PutSession {
            session: stream,
            ..imported.head()
        };
        apply(&Operation::PutSession(Box::new(record)), group);
    }
    StreamItem::Head(*head).write(stream, &mut key, &mut value);
    group.put(Family::Streams, &key, &value);
    Ok(())
}

/// The write is blind, so a temporary writer without the real next number suffices.
fn apply(operation: &Operation, group: &mut Group<'_>) {
    Writer::new(WallClock::default(), Number(0), 0).apply(operation, group);
}
