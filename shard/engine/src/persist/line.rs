//! Packets that stand in line with their connection until what they promise is durable.

mod places;

use std::collections::VecDeque;

use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, Version, encode_ack};

use super::Waits;
use super::awaiting::Waiter;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::hold::Wait;
use crate::key::ConnectionKey;
use crate::output::Outputs;
use crate::parcel::{Parcel, Wish};

/// The packets of one connection that wait, in order. What comes after one that waits waits too,
/// so that answers keep the order of what they answer.
///
/// Bounded by what the client may have open: its publishes by the Receive Maximum, its deliveries
/// by the window or, at quality of service 0, by the bytes that a client may leave unsent. Whoever has
/// [`LINE_PACKETS_MAX`] packets here all the same is not read.
#[derive(Debug)]
pub(crate) struct Line {
    places: VecDeque<(Waits, Packet)>,
    bytes: VecDeque<u8>,
    /// Deliveries among them.
    publishes: u32,
    /// SUBACKs and UNSUBACKs among them.
    promises: u32,
    /// PUBACKs that share the place of another one.
    joined: usize,
    /// Since when the first one waits.
    pub(crate) since: Instant,
}

/// A packet in line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packet {
    /// An encoded packet of so many bytes.
    Bytes(u32),
    /// CONNACK, of so many bytes: deliveries may follow.
    Connack(u32),
    /// SUBACK or UNSUBACK, of so many bytes: retained messages come after it.
    Promise(u32),
    /// PUBACK of so many bytes; if it is a promise, for this packet id.
    Puback(Option<PacketId>, u32),
    /// So many PUBACKs of four bytes that are promises, and wait for the same.
    Pubacks(u32),
    /// PUBLISH of quality of service 0, of so many bytes.
    Once(u32),
    /// PUBLISH of the delivery that is in flight under this packet id.
    Publish(PacketId),
}

impl Clients {
    /// Sends PUBACK, PUBREC, PUBREL or PUBCOMP when `waits` allows, in its turn.
    pub(crate) fn send_ack_after(
        &mut self,
        key: ConnectionKey,
        (kind, id, reason): (AckKind, PacketId, ReasonCode),
        waits: Waits,
        out: &mut Outputs,
    ) {
        if waits.is_empty() {
            self.send_ack(key, kind, id, reason, out);
            return;
        }
        let Some(connection) = self.connections.get(key) else {
            return;
        };
        let start = out.bytes.len();
        encode_ack(kind, id, reason, connection.version, &mut out.bytes);
        self.counters.count_ack(kind);
        let length = crate::parcel::index(out.bytes.len() - start);
        let packet = match kind {
            AckKind::Puback => Packet::Puback(Some(id), length),
            AckKind::Pubcomp | AckKind::Pubrec | AckKind::Pubrel => Packet::Bytes(length),
        };
        self.stand_in_line(key, waits, packet, start, out);
    }

    /// Puts a PUBACK of success to the last packet in line, if that is another one and waits for the same; false if it needs
    /// a place of its own.
    #[inline]
    pub(crate) fn join_line(&mut self, key: ConnectionKey, waits: &Waits, id: PacketId) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let Some(line) = connection.line.as_mut() else {
            return false;
        };
        if !line.join(waits, id) {
            return false;
        }
        connection.congested |= line.bytes.len() > connection.unsent_max as usize;
        self.counters.packets_puback_sent += 1;
        let session = connection.session;
        if let Some(session) = session.and_then(|session| self.sessions.get_mut(session)) {
            session.inbound.put_off();
        }
        true
    }

    /// Whether deliveries to a connection wait: others stand behind them.
    pub(crate) fn has_waiting_publish(&self, key: ConnectionKey) -> bool {
        let connection = self.connections.get(key);
        let line = connection.and_then(|connection| connection.line.as_ref());
        line.is_some_and(|line| line.delivers())
    }

    /// Tells a publisher that what it waits for does not get to the disk, message by message;
    /// false if it waits for something else too.
    pub(crate) fn refuse_line(&mut self, key: ConnectionKey, out: &mut Outputs) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let Some(line) = connection.line.as_ref() else {
            return false;
        };
        let Some(ids) = line.promised() else {
            return false;
        };
        if connection.version != Version::V5 {
            return false;
        }
        connection.line = None;
        if let Some(session) = connection.session {
            self.note(session, crate::troubles::Cause::PublishRefused, None);
        }
        for id in ids {
            self.counters.store_refused += 1;
            self.count_acknowledged(key, 1);
            self.send_ack(key, AckKind::Puback, id, ReasonCode::QuotaExceeded, out);
        }
        true
    }

    /// So many PUBACKs leave the line: the client may send as many more.
    fn count_acknowledged(&mut self, key: ConnectionKey, count: u32) {
        if let Some((_, session)) = self.session_of(key) {
            (0..count).for_each(|_| session.inbound.acknowledged());
        }
    }

    /// Puts a packet, whose bytes were encoded from `start` on, in line; sends it if nobody stands
    /// there and it waits for nothing.
    pub(crate) fn stand_in_line(
        &mut self,
        key: ConnectionKey,
        waits: Waits,
        packet: Packet,
        start: usize,
        out: &mut Outputs,
    ) {
        let unmet = self.awaiting.unmet(&waits);
        let now = self.now;
        let Some(connection) = self.connections.get_mut(key) else {
            out.bytes.truncate(start);
            return;
        };
        if matches!(packet, Packet::Puback(..))
            && (unmet.is_some() || connection.line.is_some())
            && let Some(session) = connection.session
            && let Some(session) = self.sessions.get_mut(session)
        {
            session.inbound.put_off();
        }
        if let Some(line) = connection.line.as_mut() {
            line.push(waits, packet, &out.bytes[start..]);
            out.bytes.truncate(start);
            // Messages of quality of service 0 have no window: the rest stays in the queue.
            connection.congested |= line.bytes.len() > connection.unsent_max as usize;
            return;
        }
        let Some(unmet) = unmet else {
            self.let_out(key, packet, start, out);
            return;
        };
        let mut line = Line::new(now);
        line.push(waits, packet, &out.bytes[start..]);
        out.bytes.truncate(start);
        connection.line = Some(Box::new(line));
        connection.silent |= matches!(packet, Packet::Connack(_));
        connection.congested |= connection.silent;
        self.awaiting.register(unmet, Waiter::Connection(key));
        self.arm_connection(key, now + self.settings.store_wait_max);
    }

    /// Sends a packet whose bytes, if it has any, were encoded from `start` on.
    fn let_out(&mut self, key: ConnectionKey, packet: Packet, start: usize, out: &mut Outputs) {
        match packet {
            Packet::Bytes(_)
            | Packet::Connack(_)
            | Packet::Once(_)
            | Packet::Promise(_)
            | Packet::Puback(..) => {
                self.sent_now(key, start, out);
            }
            Packet::Pubacks(count) => {
                self.sent_now(key, start, out);
                self.counters.packets_sent += u64::from(count - 1);
            }
            Packet::Publish(id) => self.publish_waited(key, id, out),
        }
    }

    /// When the message came that is in flight under a packet id.
    fn received_at(&mut self, key: ConnectionKey, id: PacketId) -> Option<Instant> {
        let (_, session) = self.session_of(key)?;
        let delivery = session.outbound.delivery(id)?;
        Some(delivery.message().arrived_at())
    }

    /// Sends the delivery under a packet id for the first time, if it is still wanted.
    pub(super) fn publish_waited(&mut self, key: ConnectionKey, id: PacketId, out: &mut Outputs) {
        let now = self.now;
        let Some((_, session)) = self.session_of(key) else {
            return;
        };
        let Some(delivery) = session.outbound.delivery(id).cloned() else {
            return;
        };
        let ids: Vec<u32> = delivery.subscription_ids().collect();
        let wish = Wish {
            qos: delivery.qos(),
            retain: delivery.retain(),
            ids: &ids,
            group: None,
            group_hash: 0,
        };
        let mut parcel = Parcel::shared(delivery.message(), now);
        self.send_publish(key, &wish, Some(id), &mut parcel, out);
    }
}

impl Engine {
    /// Some of what a connection's line waits for is durable: whoever may go, goes.
    pub(super) fn advance_line(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        let clients = &mut self.clients;
        loop {
            let Some(connection) = clients.connections.get_mut(key) else {
                return;
            };
            let Some(line) = connection.line.as_mut() else {
                return;
            };
            let Some((waits, _)) = line.places.front() else {
                connection.line = None;
                return;
            };
            if let Some(unmet) = clients.awaiting.unmet(waits) {
                line.since = now;
                clients.awaiting.register(unmet, Waiter::Connection(key));
                clients.arm_connection(key, now + clients.settings.store_wait_max);
                return;
            }
            let start = out.bytes.len();
            let Some(packet) = line.pop(&mut out.bytes) else {
                return;
            };
            // Others are counted as sent when they come to stand here.
            let received_at = match packet {
                Packet::Publish(id) => clients.received_at(key, id),
                Packet::Bytes(_)
                | Packet::Connack(_)
                | Packet::Once(_)
                | Packet::Promise(_)
                | Packet::Puback(..)
                | Packet::Pubacks(_) => None,
            };
            let received_at = received_at.unwrap_or(now);
            clients.send_waited(key, received_at, now, |clients| {
                clients.let_out(key, packet, start, out);
            });
            match packet {
                Packet::Connack(_) => {
                    self.speak(key, now, out);
                    return self.advance_line(key, now, out);
                }
                Packet::Promise(_) => {
                    if let Some(session) = self.clients.connections.get(key).and_then(|c| c.session)
                    {
                        self.pump(session, now, out);
                    }
                    return self.advance_line(key, now, out);
                }
                Packet::Puback(..) => clients.count_acknowledged(key, 1),
                Packet::Pubacks(count) => clients.count_acknowledged(key, count),
                Packet::Bytes(_) | Packet::Once(_) | Packet::Publish(_) => {}
            }
        }
    }

    /// Reads a client on that was not read because its line was full.
    pub(crate) fn read_on(&mut self, key: ConnectionKey, out: &mut Outputs) {
        let connection = self.clients.connections.get(key);
        let line = connection.and_then(|connection| connection.line.as_ref());
        if !line.is_some_and(|line| line.is_full()) {
            self.resume(key, Wait::Sent, out);
        }
    }

    /// CONNACK is out: deliveries may follow.
    fn speak(&mut self, key: ConnectionKey, now: Instant, out: &mut Outputs) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        connection.silent = false;
        connection.congested = connection.unsent > connection.unsent_max;
        if let Some(session) = connection.session {
            self.pump(session, now, out);
        }
    }
}
