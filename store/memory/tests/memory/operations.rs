//! Constructors of test operations, shared with `store/rocks`.

use std::sync::Arc;

use store_model::{ClientSession, Enqueue, Number, Operation, PutSession, Queued, SessionKind};
use wire_message::{
    ClientId, Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, TopicRef,
};

pub(crate) fn message(topic: &str, payload: &[u8]) -> Arc<Message> {
    let message = MessageRef {
        topic: TopicRef::new(topic).expect("valid"),
        payload,
        properties: &[],
        qos: Qos::ExactlyOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: Instant::ZERO,
        publisher: PublisherId(1),
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}

/// A message, with its number as payload, for some sessions.
pub(crate) fn enqueue(number: u64, sessions: &[u64], priority: u8) -> Operation {
    let queued = |session: &u64| Queued {
        session: Number(*session),
        priority,
        qos: Qos::AtLeastOnce,
        retain: false,
        packet_id: None,
        group: None,
        subscription_ids: Vec::new(),
    };
    Operation::Enqueue(Box::new(Enqueue {
        number: Number(number),
        message: message("a", &number.to_be_bytes()),
        entries: sessions.iter().map(queued).collect(),
        receipt: None,
    }))
}

pub(crate) fn put_session(session: u64) -> Operation {
    Operation::PutSession(Box::new(PutSession {
        session: Number(session),
        client: ClientId::new(&format!("c{session}")),
        kind: SessionKind::Client(ClientSession {
            expiry_s: 60,
            ..ClientSession::default()
        }),
    }))
}
