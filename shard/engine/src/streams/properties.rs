//! The keys of messages, and the messages that readers get.

use std::sync::Arc;

use store_model::{MessageKey, StreamRecord};
use wire_message::{
    Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, Seed, TopicRef,
};

const PAYLOAD_FORMAT: u8 = 0x01;
const USER_PROPERTY: u8 = 0x26;

pub(super) fn key_hash(key: &MessageKey, message: &MessageRef<'_>, seed: Seed) -> u64 {
    match key {
        MessageKey::ClientId => message.publisher.0,
        MessageKey::Topic => seed.hash(message.topic.as_str().as_bytes()),
        MessageKey::TopicLevel(level) => {
            seed.hash(message.topic.levels().nth(*level).unwrap_or("").as_bytes())
        }
        MessageKey::UserProperty(name) => {
            seed.hash(user_property(message.properties, name).unwrap_or(&[]))
        }
    }
}

pub(super) fn has_key(key: &MessageKey, message: &MessageRef<'_>) -> bool {
    match key {
        MessageKey::ClientId | MessageKey::Topic => true,
        MessageKey::TopicLevel(level) => message.topic.levels().nth(*level).is_some(),
        MessageKey::UserProperty(name) => user_property(message.properties, name).is_some(),
    }
}

/// A stored message with the user properties of its delivery, which follow the publisher's.
pub(super) fn delivery_of(
    record: &StreamRecord,
    is_queue: bool,
    now: Instant,
    scratch: &mut Vec<u8>,
) -> Arc<Message> {
    scratch.clear();
    scratch.extend_from_slice(record.message.properties());
    put_number("offset", record.offset, scratch);
    put_number("ts", record.time.0.saturating_mul(1_000), scratch);
    if is_queue {
        put_number("delivery", u64::from(record.failures) + 1, scratch);
    }
    let message = MessageRef {
        properties: scratch,
        received_at: now,
        ..Message::as_ref(&record.message)
    };
    Arc::new(message.to_message())
}

pub(super) fn dead_letter(
    record: &StreamRecord,
    queue: &str,
    topic: TopicRef<'_>,
    now: Instant,
) -> Arc<Message> {
    let mut properties = record.message.properties().to_vec();
    put("queue", queue.as_bytes(), &mut properties);
    put(
        "topic",
        record.message.topic().as_str().as_bytes(),
        &mut properties,
    );
    put_number("offset", record.offset, &mut properties);
    own_message(topic, record.message.payload(), &properties, now)
}

/// Tells a reader that retention has overtaken it, or that offsets are used again. `skipped` is `None` if the reader
/// must not learn the number.
pub(super) fn gap_notice(
    name: &str,
    mount: &str,
    (skipped, is_reset): (Option<u64>, bool),
    now: Instant,
) -> Option<Arc<Message>> {
    let skipped = skipped.map_or_else(|| "null".to_owned(), |it| it.to_string());
    let reset = if is_reset { ",\"reset\":true" } else { "" };
    let (topic, payload) = (
        format!("{mount}$stream/{name}/gap"),
        format!("{{\"skipped\":{skipped}{reset}}}"),
    );
    Some(own_message(
        TopicRef::new(&topic).ok()?,
        payload.as_bytes(),
        &[],
        now,
    ))
}

/// Tells a reader that its stream is no longer declared.
pub(super) fn deletion_notice(name: &str, mount: &str, now: Instant) -> Option<Arc<Message>> {
    let topic = format!("{mount}$stream/{name}/deleted");
    Some(own_message(TopicRef::new(&topic).ok()?, b"{}", &[], now))
}

fn own_message(
    topic: TopicRef<'_>,
    payload: &[u8],
    properties: &[u8],
    now: Instant,
) -> Arc<Message> {
    let message = MessageRef {
        topic,
        payload,
        properties,
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: now,
        publisher: PublisherId::BROKER,
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}

fn put_number(name: &str, mut number: u64, properties: &mut Vec<u8>) {
    let mut digits = [b'0'; 20];
    let digits = &mut digits[..=number.max(1).ilog10() as usize];
    for digit in digits.iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    put(name, digits, properties);
}

fn put(name: &str, value: &[u8], properties: &mut Vec<u8>) {
    properties.push(USER_PROPERTY);
    for text in [name.as_bytes(), value] {
        // A mount point can make a topic too long for a property, which is then empty.
        let length = u16::try_from(text.len()).unwrap_or(0);
        properties.extend_from_slice(&length.to_be_bytes());
        properties.extend_from_slice(&text[..usize::from(length)]);
    }
}

/// Searches [`MessageRef::properties`], all of which have a length, except the payload format.
fn user_property<'a>(mut properties: &'a [u8], name: &str) -> Option<&'a [u8]> {
    loop {
        match *properties.split_off_first()? {
            PAYLOAD_FORMAT => _ = properties.split_off_first()?,
            USER_PROPERTY => {
                let (found, value) = (field(&mut properties)?, field(&mut properties)?);
                if found == name.as_bytes() {
                    return Some(value);
                }
            }
            _ => _ = field(&mut properties)?,
        }
    }
}

fn field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u16::from_be_bytes(bytes.split_off(..2)?.try_into().ok()?);
    bytes.split_off(..usize::from(length))
}
