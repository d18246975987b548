//! Renumbers archived records for import.

use store_model::{
    BodyKey, BufferKey, DelayedKey, EntryKey, Flight, FlightKey, FlightStage, Number, ReceiptKey,
    SessionKey, SessionPart, Stored,
};

/// Encodes a record into `key` and `value`, replacing their content, with `by` added to every number. False on
/// overflow, or for a family that archives do not hold.
///
/// The shift preserves uniqueness and order, and thus sessions, queues and shared bodies.
#[must_use]
pub fn renumber(stored: &Stored<'_>, by: u64, key: &mut Vec<u8>, value: &mut Vec<u8>) -> bool {
    key.clear();
    if let Stored::Replica(body, _) | Stored::Retained(body) = stored {
        key.extend_from_slice(body.topic.as_str().as_bytes());
    }
    write(stored, by, key, value).is_some()
}

fn write(stored: &Stored<'_>, by: u64, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Option<()> {
    let add = |number: Number| number.0.checked_add(by).map(Number);
    let part = |session, part, key: &mut Vec<u8>| {
        add(session).map(|session| SessionKey { session, part }.write_to(key))
    };
    match stored {
        Stored::Session(session, head) => {
            part(*session, SessionPart::Head, key)?;
            head.write(key, value);
        }
        Stored::Will(session, will) => {
            part(*session, SessionPart::Will, key)?;
            will.write(key, value);
        }
        Stored::Subscription(session, filter, subscription) => {
            part(*session, SessionPart::Subscription(filter), key)?;
            subscription.write(key, value);
        }
        Stored::Entry(old, entry) => {
            let new_key = EntryKey {
                session: add(old.session)?,
                number: add(old.number)?,
                ..*old
            };
            new_key.write_to(key);
            entry.write(key, value);
        }
        Stored::Body(number, body) => {
            BodyKey(add(*number)?).write_to(key);
            body.write(key, value);
        }
        Stored::Flight(old, flight) => {
            let session = add(old.session)?;
            FlightKey { session, ..*old }.write_to(key);
            renumber_flight(*flight, add)?.write(key, value);
        }
        Stored::Receipt(old, receipt) => {
            let origin = add(old.origin)?;
            ReceiptKey { origin, ..*old }.write_to(key);
            receipt.write(key, value);
        }
        Stored::Replica(body, stamp) => body.write_stamped(*stamp, key, value),
        Stored::Retained(body) => body.write(key, value),
        Stored::Stream(stream, item) => item.write(add(*stream)?, key, value),
        Stored::Delayed(old, body) => {
            let new_key = DelayedKey {
                number: add(old.number)?,
                ..*old
            };
            new_key.write_to(key);
            body.write(key, value);
        }
        Stored::Buffered(old, entry) => {
            let position = add(old.position)?;
            BufferKey { position, ..*old }.write_to(key);
            entry.write(key, value);
        }
        Stored::Dropped(_)
        | Stored::Format(_)
        | Stored::Pool(_)
        | Stored::Refcount(..)
        | Stored::Next(_)
        | Stored::Quarantine(..)
        | Stored::LogApplied(..)
        | Stored::LogEntry(..)
        | Stored::LogTrimmed(..)
        | Stored::Sequence(..)
        | Stored::Seed(_) => return None,
    }
    Some(())
}

fn renumber_flight(flight: Flight, add: impl Fn(Number) -> Option<Number>) -> Option<Flight> {
    let stage = match flight.stage {
        FlightStage::Released => FlightStage::Released,
        FlightStage::Sent { priority, number } => FlightStage::Sent {
            priority,
            number: add(number)?,
        },
    };
    let rank = add(flight.rank)?;
    Some(Flight { stage, rank })
}
