//! Sets damaged records aside, with the messages of the sessions and streams that they make unusable.

use std::collections::BTreeSet;

use crate::snapshot::is_incomplete;
use crate::{
    Entry, EntryKey, EntryPlace, Family, Number, Operation, QuarantineKey, SessionKey, SessionPart,
    Sink, Source, Stored, Writer, pool,
};

/// The family and key of a record to quarantine.
pub(super) type RecordKey = (Family, Vec<u8>);

/// Quarantines those of the `reported` records that are still damaged. Returns whether that has ended a session.
pub(super) fn set_aside<S: Source>(
    reported: &[RecordKey],
    source: &S,
    writer: &mut Writer,
    sink: &mut impl Sink,
) -> Result<bool, S::Error> {
    let mut damaged = Vec::new();
    for (family, key) in reported {
        if !is_incomplete(*family, key, source)? {
            damaged.push((*family, key.clone()));
        }
    }
    let (found, mut heads) = (still_damaged(&damaged, source)?, Vec::new());
    for session in orphaned(&damaged, source)? {
        heads.push((session, source.value(Family::Sessions, &head_key(session))?));
    }
    quarantine(found, writer, sink);
    for (session, head) in &heads {
        // Even a missing record leaves an empty one, which tells the purge to keep the messages.
        writer.quarantine(
            Family::Sessions,
            &head_key(*session),
            head.as_deref().unwrap_or_default(),
            sink,
        );
        writer.apply(&Operation::DropSession { session: *session }, sink);
    }
    Ok(!heads.is_empty())
}

/// Whether the session record is in quarantine.
pub(super) fn is_quarantined<S: Source>(session: Number, source: &S) -> Result<bool, S::Error> {
    let (family, mut key) = (Family::Sessions, Vec::new());
    QuarantineKey {
        family,
        key: &head_key(session),
    }
    .write_to(&mut key);
    Ok(source.value(Family::Quarantine, &key)?.is_some())
}

/// Gives a queue entry its own copy of a shared message, which is deleted with its last reference.
pub(super) fn inline_body<S: Source>(
    family: Family,
    key: &[u8],
    value: &mut Vec<u8>,
    source: &S,
) -> Result<(), S::Error> {
    let Ok(Stored::Entry(place, entry @ Entry { body: None, .. })) =
        Stored::decode(family, key, value)
    else {
        return Ok(());
    };
    let body_key = place.number.body_for(place.session).0.to_be_bytes();
    let shared = source.value(Family::Bodies, &body_key)?.unwrap_or_default();
    let mut whole = value.clone();
    pool::resolve(source, &body_key, &shared, |body| {
        Entry {
            body: Some(*body),
            ..entry
        }
        .write(key, &mut whole);
    })?;
    *value = whole;
    Ok(())
}

fn head_key(session: Number) -> Vec<u8> {
    let (part, mut key) = (SessionPart::Head, Vec::new());
    SessionKey { session, part }.write_to(&mut key);
    key
}

/// A damaged record's key and raw value, and its location if it is a queue entry.
pub(super) type DamagedRecord<'a> = (&'a RecordKey, Vec<u8>, Option<EntryPlace>);

/// The records that still exist and are still damaged; some may have been overwritten since they were reported.
pub(super) fn still_damaged<'a, S: Source>(
    keys: &'a [RecordKey],
    source: &S,
) -> Result<Vec<DamagedRecord<'a>>, S::Error> {
    let mut found = Vec::new();
    for record_key in keys {
        let (family, key) = record_key;
        if let Some(value) = source.value(*family, key)?
            && !is_intact(*family, key, &value, source)?
        {
            found.push((record_key, value, entry_place(*family, key, source)?));
        }
    }
    Ok(found)
}

/// Whether a record is intact, along with the body or session record that it depends on.
fn is_intact<S: Source>(
    family: Family,
    key: &[u8],
    value: &[u8],
    source: &S,
) -> Result<bool, S::Error> {
    match Stored::decode(family, key, value) {
        Ok(Stored::Entry(entry_key, entry)) if entry.body.is_none() => {
            let key = entry_key.number.body_for(entry_key.session).0.to_be_bytes();
            let body = source.value(Family::Bodies, &key)?;
            Ok(pool::resolve(source, &key, &body.unwrap_or_default(), |_| ())?.is_some())
        }
        Ok(Stored::Subscription(session, ..) | Stored::Will(session, _)) => {
            has_session_record(session, source)
        }
        // Only its reader can decode the output, and entries are never overwritten.
        Ok(Stored::Buffered(..)) => Ok(false),
        decoded => Ok(decoded.is_ok()),
    }
}

/// Whether the session record exists and is intact.
fn has_session_record<S: Source>(session: Number, source: &S) -> Result<bool, S::Error> {
    let key = head_key(session);
    let head = source.value(Family::Sessions, &key)?;
    Ok(head.is_some_and(|head| Stored::decode(Family::Sessions, &key, &head).is_ok()))
}

/// The sessions among `keys` that have not ended, and have no intact session record.
fn orphaned<S: Source>(keys: &[RecordKey], source: &S) -> Result<BTreeSet<Number>, S::Error> {
    let mut orphaned = BTreeSet::new();
    for (family, key) in keys {
        let session = key.first_chunk().filter(|_| *family == Family::Sessions);
        if let Some(session) = session.map(|session| Number(u64::from_be_bytes(*session)))
            && !has_session_record(session, source)?
            && source.value(Family::Sessions, key)?.is_some()
            && source
                .value(Family::Dropped, &session.0.to_be_bytes())?
                .is_none()
        {
            orphaned.insert(session);
        }
    }
    Ok(orphaned)
}

/// The location of a damaged record, if it is a queue entry.
fn entry_place<S: Source>(
    family: Family,
    key: &[u8],
    source: &S,
) -> Result<Option<EntryPlace>, S::Error> {
    if family != Family::Queue {
        return Ok(None);
    }
    let Ok(entry_key) = EntryKey::decode(key) else {
        return Ok(None);
    };
    // Numbers are unique, so an inline body never has a reference count.
    let body = entry_key.number.body_for(entry_key.session).0.to_be_bytes();
    Ok(Some(EntryPlace {
        session: entry_key.session,
        priority: entry_key.priority,
        number: entry_key.number,
        is_shared: source.value(Family::Holders, &body)?.is_some(),
    }))
}

/// Quarantines damaged records and releases their references to shared bodies.
pub(super) fn quarantine(found: Vec<DamagedRecord<'_>>, writer: &mut Writer, sink: &mut impl Sink) {
    for ((family, key), value, entry) in found {
        writer.quarantine(*family, key, &value, sink);
        if let Some(place) = entry {
            writer.apply(&Operation::Remove(place), sink);
        }
    }
}
