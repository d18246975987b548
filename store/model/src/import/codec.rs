//! The encoding of import items between nodes. Fields are store keys, store records or text; integers are big-endian.
//!
//! ```text
//! producer 8 | sequence 8 | kind 1 | argument 8 | number of fields 8 | for each field: length 8, bytes
//! ```

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use wire_message::{ClientId, Message};
use wire_mqtt::PacketId;

use super::{ImportItem, ImportRecord, ImportedSession};
use crate::{
    Append, Body, BufferEntry, Due, Entry, EntryKey, Number, Queued, StoredEntry, StoredSession,
    StreamItem, WallClock,
};

const BUFFERED: u8 = 0;
const ENTRY: u8 = 1;
const GROUP: u8 = 2;
const OUTBOX: u8 = 3;
const SESSION: u8 = 4;
const SPOOLED: u8 = 5;
const STREAM: u8 = 6;

impl ImportItem {
    /// Appends the item, whose times are on `clock`.
    pub fn encode(&self, clock: WallClock, out: &mut Vec<u8>) {
        let body = |message: &Message| {
            let mut value = Vec::new();
            Body::of(&message.as_ref(), clock).write(&[], &mut value);
            vec![value]
        };
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let (kind, argument, fields): (u8, u64, Vec<Vec<u8>>) = match &self.record {
            ImportRecord::Buffered(append) => {
                append.entry().write(&[], &mut value);
                (BUFFERED, 0, vec![append.action.as_bytes().into(), value])
            }
            ImportRecord::Entry(client, entry) => {
                let (key, value) = entry.to_record(clock);
                (ENTRY, 0, vec![client.as_str().into(), key, value])
            }
            ImportRecord::Group(group, message) => (GROUP, *group, body(message)),
            ImportRecord::Outbox(due, message) => (OUTBOX, due.to_outbox(), body(message)),
            ImportRecord::Session(imported) => {
                if let Some(head) = &imported.session.stream {
                    StreamItem::Head(**head).write(Number(0), &mut key, &mut value);
                }
                let ids = |ids: &[PacketId]| {
                    ids.iter()
                        .flat_map(|id| id.value().to_be_bytes())
                        .collect::<Vec<u8>>()
                };
                let mut fields = vec![ids(&imported.released), ids(&imported.received), key, value];
                fields.extend(
                    imported
                        .session
                        .to_records(clock)
                        .into_iter()
                        .flat_map(<[Vec<u8>; 2]>::from),
                );
                (SESSION, 0, fields)
            }
            ImportRecord::Spooled(message) => (SPOOLED, 0, body(message)),
            ImportRecord::Stream(client, id, record) => {
                StreamItem::Entry(record.entry(clock)).write(Number(0), &mut key, &mut value);
                (STREAM, *id, vec![client.as_str().into(), key, value])
            }
        };
        out.put_u64(self.producer);
        out.put_u64(self.sequence);
        out.put_u8(kind);
        out.put_u64(argument);
        out.put_u64(fields.len() as u64);
        for field in fields {
            out.put_u64(field.len() as u64);
            out.put_slice(&field);
        }
    }

    /// Takes an item off the front of `bytes`; `None` if it is invalid.
    pub fn decode(bytes: &mut &[u8], clock: WallClock) -> Option<Self> {
        let (producer, sequence) = (bytes.try_get_u64().ok()?, bytes.try_get_u64().ok()?);
        let (kind, argument) = (bytes.try_get_u8().ok()?, bytes.try_get_u64().ok()?);
        let mut fields = Vec::new();
        for _ in 0..bytes.try_get_u64().ok()? {
            let length = usize::try_from(bytes.try_get_u64().ok()?).ok()?;
            fields.push(bytes.split_off(..length)?);
        }
        let message = |value: &[u8]| {
            Some(Arc::new(
                Body::read(&[], value).ok()?.message(clock).to_message(),
            ))
        };
        let client = |text: &[u8]| str::from_utf8(text).ok().map(ClientId::new);
        let record = match (kind, fields.as_slice()) {
            (BUFFERED, [action, value]) => ImportRecord::buffered(
                str::from_utf8(action).ok()?,
                &BufferEntry::read(&[], value).ok()?,
            ),
            (ENTRY, [id, key, value]) => {
                ImportRecord::Entry(client(id)?, entry(key, value, clock)?)
            }
            (GROUP, [value]) => ImportRecord::Group(argument, message(value)?),
            (OUTBOX, [value]) => ImportRecord::Outbox(Due::from_outbox(argument), message(value)?),
            (SESSION, fields) => ImportRecord::Session(Box::new(session(fields, clock)?)),
            (SPOOLED, [value]) => ImportRecord::Spooled(message(value)?),
            (STREAM, [id, key, value]) => {
                let Ok((_, StreamItem::Entry(entry))) = StreamItem::read(key, value) else {
                    return None;
                };
                ImportRecord::Stream(client(id)?, argument, entry.record(clock))
            }
            _ => return None,
        };
        Some(Self {
            producer,
            sequence,
            record,
        })
    }
}

impl ImportRecord {
    /// Copies an entry of the buffer of `action`.
    #[must_use]
    pub fn buffered(action: &str, entry: &BufferEntry<'_>) -> Self {
        Self::Buffered(Box::new(Append {
            action: action.into(),
            order_key: entry.order_key,
            created: entry.created,
            rule: entry.rule.into(),
            output: entry.output.into(),
        }))
    }
}

fn entry(key: &[u8], value: &[u8], clock: WallClock) -> Option<StoredEntry> {
    let (entry_key, entry) = (EntryKey::decode(key).ok()?, Entry::read(key, value).ok()?);
    Some(StoredEntry {
        number: entry_key.number,
        is_shared: false,
        message: Arc::new(entry.body?.message(clock).to_message()),
        queued: Queued {
            session: entry_key.session,
            priority: entry_key.priority,
            qos: entry.qos,
            retain: entry.retain,
            packet_id: entry.packet_id,
            group: entry.group,
            subscription_ids: entry.subscription_ids.into_owned(),
        },
    })
}

fn session(fields: &[&[u8]], clock: WallClock) -> Option<ImportedSession> {
    let [released, received, key, value, records @ ..] = fields else {
        return None;
    };
    let records = records
        .as_chunks::<2>()
        .0
        .iter()
        .map(|[key, value]| (*key, *value));
    let mut session = StoredSession::from_records(records, clock)?;
    if let Ok((_, StreamItem::Head(head))) = StreamItem::read(key, value) {
        session.stream = Some(Box::new(head));
    }
    let ids = |bytes: &[u8]| {
        let pairs = bytes.as_chunks::<2>().0.iter();
        pairs
            .map(|id| PacketId::new(u16::from_be_bytes(*id)))
            .collect::<Option<Vec<_>>>()
    };
    Some(ImportedSession {
        session,
        released: ids(released)?,
        received: ids(received)?,
    })
}
