//! A message on its way to one client.

use core::num::NonZeroU64;
use std::sync::Arc;

use wire_message::{Message, Qos};

const NO_GROUP: u32 = u32::MAX;

/// Flag bits of [`Delivery::record`].
const SHARED: u64 = 1 << 63;
const FLIGHT: u64 = 1 << 62;
const NUMBER: u64 = FLIGHT - 1;

/// A message with the delivery options of one session, in 32 bytes.
///
/// Used for queued and in-flight messages. The first subscription identifier is stored inline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    message: Arc<Message>,
    more: Option<Box<Extras>>,
    /// The record's number and its two flags; 0: there is none.
    record: u64,
    group: u32,
    /// The first subscription identifier (28 bits), RETAIN, quality of service.
    packed: u32,
}

/// Rarely used fields, boxed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Extras {
    /// Identifiers after the first.
    ids: Vec<u32>,
    /// The priority of the store record.
    priority: u8,
    /// See [`Delivery::former_group`].
    former_group: Option<NonZeroU64>,
}

/// The location of a delivery in its session's stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// The message's number, from 1, below 2^62.
    pub number: u64,
    /// The priority under which it was queued.
    pub priority: u8,
    /// Whether the message body is stored separately, shared with other sessions.
    pub is_shared: bool,
    /// Whether its packet ID has an in-flight record.
    pub has_flight: bool,
}

impl Delivery {
    /// A delivery of `message` at `qos`, which is never above what the subscription was granted.
    #[must_use]
    pub fn new(message: Arc<Message>, qos: Qos, retain: bool) -> Self {
        let packed = u32::from(retain) << 2 | u32::from(qos.bits());
        Self {
            message,
            more: None,
            record: 0,
            group: NO_GROUP,
            packed,
        }
    }

    /// Sets the identifiers of the matching subscriptions, each 1 to 268,435,455.
    #[must_use]
    pub fn with_subscription_ids(mut self, ids: &[u32]) -> Self {
        let (first, more) = ids
            .split_first()
            .map_or((0, ids), |(first, more)| (*first, more));
        self.packed = self.packed & 0xf | first << 4;
        if !more.is_empty() {
            self.more.get_or_insert_default().ids = more.to_vec();
        }
        self
    }

    /// Sets the store record.
    #[must_use]
    pub fn with_record(mut self, record: Record) -> Self {
        debug_assert!(record.number & !NUMBER == 0, "numbers are below 2^62");
        let shared = if record.is_shared { SHARED } else { 0 };
        let flight = if record.has_flight { FLIGHT } else { 0 };
        self.record = record.number & NUMBER | shared | flight;
        if record.priority != 0 {
            self.more.get_or_insert_default().priority = record.priority;
        }
        self
    }

    /// Notes that the packet ID has an in-flight record.
    pub const fn set_flight(&mut self) {
        self.record |= FLIGHT;
    }

    /// Sets the shared subscription group, by its number in the topic index, which is below `u32::MAX`.
    #[must_use]
    pub const fn with_group(mut self, group: u32) -> Self {
        self.group = group;
        self
    }

    /// The message.
    #[must_use]
    pub const fn message(&self) -> &Arc<Message> {
        &self.message
    }

    /// Quality of service of this delivery.
    #[must_use]
    pub fn qos(&self) -> Qos {
        match self.packed & 3 {
            0 => Qos::AtMostOnce,
            1 => Qos::AtLeastOnce,
            _ => Qos::ExactlyOnce,
        }
    }

    /// The RETAIN flag of this delivery.
    #[must_use]
    pub const fn retain(&self) -> bool {
        self.packed & 4 != 0
    }

    /// The identifiers of the subscriptions that matched, in the order given.
    pub fn subscription_ids(&self) -> impl Iterator<Item = u32> {
        let first = self.packed >> 4;
        let more = self.more.as_deref().map_or(&[][..], |more| &more.ids);
        (first != 0)
            .then_some(first)
            .into_iter()
            .chain(more.iter().copied())
    }

    /// The shared subscription group, while the session is a member.
    #[must_use]
    pub fn group(&self) -> Option<u32> {
        (self.group != NO_GROUP).then_some(self.group)
    }

    /// The hash of the shared subscription, if the session has left it. Its number in the topic index may then be reused.
    #[must_use]
    pub fn former_group(&self) -> Option<u64> {
        Some(self.more.as_deref()?.former_group?.get())
    }

    /// Whether the delivery belongs to a shared subscription, even one that the session has left.
    #[must_use]
    pub fn has_group(&self) -> bool {
        self.group().is_some() || self.former_group().is_some()
    }

    /// Whether it belongs to a shared subscription, but stays with this session once it is sent, \[v5 4.8.2-4\].
    #[must_use]
    pub fn is_group_qos2(&self) -> bool {
        self.qos() == Qos::ExactlyOnce && self.has_group()
    }

    /// The store record, if the delivery is persisted.
    #[must_use]
    pub fn record(&self) -> Option<Record> {
        let number = self.record & NUMBER;
        (number != 0).then(|| Record {
            number,
            priority: self.more.as_deref().map_or(0, |more| more.priority),
            is_shared: self.record & SHARED != 0,
            has_flight: self.record & FLIGHT != 0,
        })
    }

    /// Records that the session is no longer a member of the delivery's group, which has this hash.
    pub fn leave_group(&mut self, hash: u64) {
        self.group = NO_GROUP;
        self.more.get_or_insert_default().former_group = NonZeroU64::new(hash);
    }

    /// Consumes the delivery and returns its message.
    #[must_use]
    pub fn into_message(self) -> Arc<Message> {
        self.message
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId, TopicRef};

    use super::*;

    /// A message identified by the number in its payload.
    pub(crate) fn message(topic: &str, number: u32, expiry: Expiry) -> Arc<Message> {
        let message = MessageRef {
            topic: TopicRef::new(topic).expect("a valid topic"),
            payload: &number.to_be_bytes(),
            properties: &[],
            qos: Qos::ExactlyOnce,
            retain: false,
            expiry,
            received_at: Instant::ZERO,
            publisher: PublisherId(1),
            provenance: Provenance::NONE,
        };
        Arc::new(message.to_message())
    }

    /// The number that [`message`] was given.
    pub(crate) fn number(delivery: &Delivery) -> u32 {
        let payload = delivery.message().payload().try_into().expect("four bytes");
        u32::from_be_bytes(payload)
    }

    #[test]
    fn thirty_two_bytes() {
        assert_eq!(size_of::<Delivery>(), 32);
    }

    #[test]
    fn remembers_where_it_is_stored() {
        let delivery = Delivery::new(message("a", 1, Expiry::NEVER), Qos::AtLeastOnce, false);
        assert_eq!(delivery.record(), None);
        for priority in [0, 1, 255] {
            for is_shared in [false, true] {
                let mut record = Record {
                    number: NUMBER,
                    priority,
                    is_shared,
                    has_flight: false,
                };
                let mut stored = delivery.clone().with_record(record);
                assert_eq!(stored.record(), Some(record));
                stored.set_flight();
                record.has_flight = true;
                assert_eq!(stored.record(), Some(record));
                let ids = stored.with_subscription_ids(&[1, 2]);
                assert_eq!(ids.record(), Some(record));
                assert!(ids.subscription_ids().eq([1, 2]));
            }
        }
    }

    #[test]
    fn accessors_return_the_original_values() {
        let message = message("a", 1, Expiry::NEVER);
        for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
            for retain in [false, true] {
                for ids in [&[][..], &[1], &[0x0fff_ffff], &[7, 0x0fff_ffff, 1]] {
                    let delivery =
                        Delivery::new(message.clone(), qos, retain).with_subscription_ids(ids);
                    assert_eq!((delivery.qos(), delivery.retain()), (qos, retain));
                    assert!(delivery.subscription_ids().eq(ids.iter().copied()));
                    assert_eq!(delivery.group(), None);
                    assert_eq!(delivery.with_group(0).group(), Some(0));
                }
            }
        }
    }
}
