//! Data that is imported into a partition from outside its log.

mod codec;
pub(crate) mod items;
pub(crate) mod log_tail;
pub(crate) mod records;

use std::sync::Arc;

use wire_message::{ClientId, Message};
use wire_mqtt::PacketId;

use crate::{
    Append, Due, Enqueue, Flight, FlightStage, Home, Number, Numbers, Operation, Origin,
    PutSession, PutWill, Queued, Receipt, StoredEntry, StoredSession, StreamHead, StreamRecord,
    StreamUpdate, StreamWrite, UnixMillis,
};

/// A record with its identity. A partition ignores it unless `sequence` exceeds the last one of `producer`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportItem {
    /// The producer ID.
    pub producer: u64,
    /// The sequence number, from 1.
    pub sequence: u64,
    /// The data. Its numbers are those of the source.
    pub record: ImportRecord,
}

/// The kinds of imported data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImportRecord {
    /// An entry of an action buffer.
    Buffered(Box<Append>),
    /// A queue entry of a session from an earlier item. It has a packet ID if it is in flight.
    Entry(ClientId, StoredEntry),
    /// A message for one member of the shared subscription with this hash.
    Group(u64, Arc<Message>),
    /// A delayed message or an outbox record.
    Outbox(Due, Arc<Message>),
    /// A session or a stream, without its messages.
    Session(Box<ImportedSession>),
    /// A message whose payload is a link frame that version 0.1 or 0.2 queued on disk for another node.
    Spooled(Arc<Message>),
    /// A message of a stream from an earlier item, with that stream's [ID](StreamHead::id).
    Stream(ClientId, u64, StreamRecord),
}

/// A session with its unfinished QoS 2 exchanges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedSession {
    /// The session. The head of a stream describes it as empty.
    pub session: StoredSession,
    /// The deliveries that await PUBCOMP, in order.
    pub released: Vec<PacketId>,
    /// The client's messages that await PUBREL.
    pub received: Vec<PacketId>,
}

impl ImportedSession {
    /// The writes that store it as `session`.
    pub fn operations(
        &self,
        session: Number,
        numbers: &mut Numbers,
        now: UnixMillis,
    ) -> Vec<Operation> {
        let head = PutSession {
            session,
            ..self.session.head()
        };
        let mut all = vec![Operation::PutSession(Box::new(head))];
        all.extend(self.session.stream.as_deref().map(|&head: &StreamHead| {
            let update = StreamUpdate {
                head,
                ..StreamUpdate::default()
            };
            Operation::Stream(session, StreamWrite::Update(Box::new(update)))
        }));
        all.extend(self.session.will.iter().map(|will| {
            Operation::PutWill(Box::new(PutWill {
                session,
                message: Arc::new(will.message.clone()),
                expiry_s: will.expiry_s,
                delay_s: will.delay_s,
            }))
        }));
        all.extend(self.released.iter().map(|&packet_id| Operation::PutFlight {
            session,
            packet_id,
            flight: Flight {
                stage: FlightStage::Released,
                rank: numbers.take(),
            },
        }));
        all.extend(self.received.iter().map(|&id| Operation::PutReceipt {
            origin: Origin {
                number: session,
                packet_id: Some(id),
            },
            part: Home::ALL,
            receipt: Receipt::only(now),
        }));
        all.extend(self.session.subscriptions.iter().map(|it| it.put(session)));
        all
    }
}

impl StoredEntry {
    /// The writes that store it as the message `number` of `session`.
    pub fn into_operations(
        self,
        session: Number,
        number: Number,
    ) -> impl Iterator<Item = Operation> {
        let priority = self.queued.priority;
        let flight = self.queued.packet_id.map(|packet_id| Operation::PutFlight {
            session,
            packet_id,
            flight: Flight {
                stage: FlightStage::Sent { priority, number },
                rank: number,
            },
        });
        let queued = Queued {
            session,
            packet_id: None,
            ..self.queued
        };
        let enqueue = Enqueue {
            number,
            message: self.message,
            entries: [queued].into(),
            receipt: None,
        };
        core::iter::once(Operation::Enqueue(Box::new(enqueue))).chain(flight)
    }
}
