//! Sessions and queue entries, encoded as store records.

use std::borrow::Cow;

use crate::record::{Body, Entry, Will};
use crate::{SessionKey, SessionPart, StoredEntry, StoredSession, WallClock};

/// A key and its value, which [`crate::Stored::decode`] decodes given the family.
pub type Record = (Vec<u8>, Vec<u8>);

impl StoredSession {
    /// The records of [`crate::Family::Sessions`], for [`Self::from_records`].
    #[must_use]
    pub fn to_records(&self, clock: WallClock) -> Vec<Record> {
        let session = self.number;
        let record = |part: SessionPart<'_>, write: &dyn Fn(&[u8], &mut Vec<u8>)| {
            let (mut key, mut value) = Record::default();
            SessionKey { session, part }.write_to(&mut key);
            write(&key, &mut value);
            (key, value)
        };
        let head = record(SessionPart::Head, &|key, value| {
            self.kind.write(self.client.as_str(), key, value);
        });
        let will = self.will.as_ref().map(|will| {
            let will = Will {
                body: Body::of(&will.message.as_ref(), clock),
                expiry_s: will.expiry_s,
                delay_s: will.delay_s,
            };
            record(SessionPart::Will, &|key, value| will.write(key, value))
        });
        let subscriptions = self.subscriptions.iter().map(|one| {
            let part = SessionPart::Subscription(&one.filter);
            record(part, &|key, value| one.subscription.write(key, value))
        });
        let all = core::iter::once(head).chain(will);
        all.chain(subscriptions).collect()
    }
}

impl StoredEntry {
    /// The record of [`crate::Family::Queue`], with the message in it.
    #[must_use]
    pub fn to_record(&self, clock: WallClock) -> Record {
        let (mut key, mut value) = Record::default();
        let place = self.place();
        crate::EntryKey {
            session: place.session,
            priority: place.priority,
            number: place.number,
        }
        .write_to(&mut key);
        let entry = Entry {
            qos: self.queued.qos,
            retain: self.queued.retain,
            packet_id: self.queued.packet_id,
            group: self.queued.group,
            subscription_ids: Cow::Borrowed(&self.queued.subscription_ids),
            share_bytes: 0,
            body: Some(Body::of(&(*self.message).as_ref(), clock)),
        };
        entry.write(&key, &mut value);
        (key, value)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use wire_message::{
        ClientId, Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, TopicRef,
    };

    use super::*;
    use crate::{
        ClientSession, Family, LegacyOwnership, Number, Queued, SessionKind, Stored,
        StoredSubscription, StoredWill, UnixMillis,
    };

    const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

    fn message() -> wire_message::Message {
        let message = MessageRef {
            topic: TopicRef::new("a/b").expect("a topic"),
            payload: b"x",
            properties: &[],
            qos: Qos::AtLeastOnce,
            retain: true,
            expiry: Expiry::NEVER,
            received_at: Instant::from_secs(1),
            publisher: PublisherId(7),
            provenance: Provenance::NONE,
        };
        message.to_message()
    }

    #[test]
    fn a_session_is_read_from_its_records() {
        let session = StoredSession {
            stream: None,
            number: Number(5),
            client: ClientId::new("c"),
            other_spellings: Vec::new(),
            kind: SessionKind::Partial(ClientSession {
                username: Some("u".into()),
                mount: "m/".into(),
                expiry_s: 60,
                detached_at: Some(UnixMillis(9)),
                zone: "field".into(),
                legacy: LegacyOwnership {
                    epoch: 11,
                    lane: Some(3),
                },
            }),
            will: Some(StoredWill {
                message: message(),
                expiry_s: None,
                delay_s: 3,
            }),
            subscriptions: vec![StoredSubscription {
                filter: "$share/g/a/+".into(),
                subscription: crate::Subscription {
                    qos: Qos::ExactlyOnce,
                    no_local: false,
                    retain_as_published: true,
                    retain_handling: 2,
                    exclusive: false,
                    identifier: core::num::NonZeroU32::new(4),
                    owes_retained: true,
                    position: None,
                },
            }],
        };
        let records = session.to_records(CLOCK);
        let slices = || records.iter().map(|(key, value)| (&key[..], &value[..]));
        assert_eq!(StoredSession::from_records(slices().skip(1), CLOCK), None);
        let whole = StoredSession::from_records(slices(), CLOCK);
        assert_eq!(whole, Some(session));
    }

    #[test]
    fn a_snapshot_entry_includes_its_message() {
        let entry = StoredEntry {
            queued: Queued {
                session: Number(5),
                priority: 3,
                qos: Qos::ExactlyOnce,
                retain: false,
                packet_id: wire_mqtt::PacketId::new(6),
                group: core::num::NonZeroU64::new(8),
                subscription_ids: vec![1, 2],
            },
            number: Number(99),
            is_shared: true,
            message: Arc::new(message()),
        };
        let (key, value) = entry.to_record(CLOCK);
        let Ok(Stored::Entry(place, read)) = Stored::decode(Family::Queue, &key, &value) else {
            unreachable!("it is an entry");
        };
        assert_eq!((place.priority, place.number), (3, Number(99)));
        let body = read.body.expect("with its message");
        assert_eq!(body.message(CLOCK).to_message(), message());
        assert_eq!(read.packet_id, entry.queued.packet_id);
    }
}
