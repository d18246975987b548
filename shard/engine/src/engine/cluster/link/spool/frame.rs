//! Conversion between link frames and the messages that the spool stores.

use std::sync::Arc;

use cluster_link::link::Freight;
use wire_message::{Expiry, Instant, Message, MessageRef, PublisherId, Qos, TopicRef};

use crate::engine::cluster::link::codec::void_qos0_publishes;
use crate::interface::SpooledFrame;

/// What such messages have for a topic.
const TOPIC: &str = "$node";

/// A frame as a message that the store can keep. It expires when what it holds does.
pub(super) fn message_of(content: &[u8], now: Instant) -> Message {
    let expiry_s = match Freight::read(content) {
        Ok(Some(Freight::Message(message))) => message.expiry_s,
        _ => None,
    };
    let message = MessageRef {
        topic: TopicRef::new(TOPIC).expect("it is a topic"),
        payload: content,
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::after(expiry_s, now),
        received_at: now,
        publisher: PublisherId::BROKER,
    };
    message.to_message()
}

/// Such a message as it goes on if an earlier run has kept it, and may have sent it.
pub(super) fn of_earlier_run(kept: &Message) -> Arc<Message> {
    let mut content = kept.payload().to_vec();
    void_qos0_publishes(&mut content);
    let message = MessageRef {
        payload: &content,
        ..kept.as_ref()
    };
    Arc::new(message.to_message())
}

impl SpooledFrame {
    /// Appends the frame as it goes out now: the rest of its life is shorter.
    pub(crate) fn write_to(&self, now: Instant, out: &mut Vec<u8>) {
        let content = self.message.payload();
        match Freight::read(content) {
            Ok(Some(Freight::Message(mut message))) if message.expiry_s.is_some() => {
                message.expiry_s = self.message.expiry().remaining_s(now);
                Freight::Message(message).write(out);
            }
            _ => out.extend(content),
        }
    }
}
