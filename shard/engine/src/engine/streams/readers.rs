//! Starting, running and stopping the readers of this shard's sessions.

use std::sync::Arc;

use shard_topics::{GroupId, Presence, SubscriptionId};
use store_model::StreamPosition;
use wire_message::{FilterTarget, Instant};
use wire_mqtt::{PacketId, ReasonCode};

use crate::engine::Engine;
use crate::interface::{Interested, Outputs, StreamBody, StreamRpc};
use crate::key::{ConnectionKey, SessionKey, SubscribeKey};
use crate::limits::TRANSACTION_OPERATIONS_MAX;
use crate::routing::Request;
use crate::streams::{StreamReader, named_group};

/// The deliveries that are stored atomically with one position. Each takes up to two operations.
const DELIVERIES_PER_POSITION: usize = TRANSACTION_OPERATIONS_MAX / 2 - 1;

impl Engine {
    /// Returns whether a new subscription reads a stream or queue. Its interest must then not be announced.
    pub(crate) fn add_reader(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        position: StreamPosition,
    ) -> bool {
        let streams = &mut *self.clients.streams;
        let Some(group) = id.group() else {
            return false;
        };
        let Some(source) = streams.catalog.source(self.router.index().target(id)) else {
            return false;
        };
        self.router.index_mut().set_routed(group, false);
        streams.readers.insert((key, id), source, position);
        true
    }

    /// Starts reading if the subscription has a stream and a client. Returns whether `subscribe` must wait for its position.
    pub(crate) fn start_reader(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        subscribe: Option<SubscribeKey>,
    ) -> bool {
        let clients = &mut self.clients;
        let session = clients
            .sessions
            .get_mut(key)
            .filter(|it| it.connection.is_some() && !clients.filtered.is_denied(key, id));
        let Some(session) = session.filter(|_| clients.streams.readers.contains((key, id))) else {
            return false;
        };
        session.replays_or_default().has_readers = true;
        let filter = self.router.index().target(id).filter().to_owned();
        let reader = clients
            .streams
            .readers
            .start((key, id), self.rng.next(), filter);
        let reader =
            reader.filter(|it| !it.is_consumer && !it.is_resolved() && it.suback.is_none());
        let waits = reader.is_some();
        if let Some(reader) = reader {
            reader.suback = subscribe.map(|it| (it, clients.now + clients.settings.store_wait_max));
        }
        self.wake_streams();
        waits
    }

    /// Returns whether an ended subscription has read a stream or queue.
    pub(crate) fn remove_reader(&mut self, key: SessionKey, id: SubscriptionId) -> bool {
        let clients = &mut self.clients;
        // The client may still acknowledge what it has been sent, [v5 3.10.4-3].
        if let Some(session) = clients.sessions.get(key)
            && session
                .connection
                .is_some_and(|it| clients.connections.contains(it))
            && let Some(reader) = clients.streams.readers.drain((key, id))
        {
            reader.stop(&session.outbound);
            self.wake_streams();
        }
        self.stop_reader(key, id);
        self.clients.streams.readers.remove((key, id))
    }

    /// The subscriptions that an UNSUBSCRIBE means by the name of a deleted stream or queue, whose filter is unknown.
    #[cold]
    pub(crate) fn orphaned_readers(&self, key: SessionKey, text: &str) -> Vec<String> {
        let (Some((name, own)), Some(session)) =
            (named_group(text), self.clients.sessions.get(key))
        else {
            return Vec::new();
        };
        let streams = &self.clients.streams;
        let ids = self.clients.sessions.groups_of(key).into_iter();
        ids.filter_map(|id| {
            let target @ FilterTarget::Shared(group, filter) = self.router.index().target(id)
            else {
                return None;
            };
            let is_orphaned =
                streams.readers.is_orphaned((key, id)) || streams.catalog.is_deleted(target);
            let filter = filter.as_str();
            let is_named = group.as_str() == name
                && (own.is_none() || own == filter.strip_prefix(session.mount()));
            (is_orphaned && is_named).then(|| format!("$share/{name}/{filter}"))
        })
        .collect()
    }

    /// Stops the readers of a session whose connection has ended.
    pub(crate) fn stop_readers(&mut self, key: SessionKey) {
        for id in self.clients.sessions.groups_of(key) {
            self.stop_reader(key, id);
        }
        for id in self.clients.streams.readers.draining_of(key) {
            self.stop_draining(key, id);
        }
    }

    fn stop_draining(&mut self, key: SessionKey, id: u64) -> Option<()> {
        self.wake_streams();
        let reader = self.clients.streams.readers.stop_draining(id)?;
        let outbound = &mut self.clients.sessions.get_mut(key)?.outbound;
        for packet_id in reader.stop(outbound) {
            outbound.puback(packet_id);
        }
        Some(())
    }

    /// Stops reading at the current position, if the subscription reads a stream or queue.
    pub(crate) fn stop_reader(&mut self, key: SessionKey, id: SubscriptionId) -> Option<()> {
        let reader = self.clients.streams.readers.stop((key, id))?;
        let session = self.clients.sessions.get_mut(key)?;
        for packet_id in reader.stop(&session.outbound) {
            // The message goes to another consumer, and is not retransmitted to this one.
            if session
                .connection
                .is_none_or(|it| !self.clients.connections.contains(it))
            {
                session.outbound.puback(packet_id);
            }
        }
        self.wake_streams();
        Some(())
    }

    /// Continues with the streams of a session that has room and no retained messages left.
    #[inline(never)]
    pub(crate) fn resume_readers(&mut self, key: SessionKey) {
        if self.clients.streams.readers.touch_session(key, |_| {}) {
            self.wake_streams();
        } else if let Some(session) = self.clients.sessions.get_mut(key) {
            session.replays_or_default().has_readers = false;
            session.end_replays();
        }
    }

    /// Marks a queue's delivery as failed after a PUBACK with an error. Call it while the packet ID is still in flight.
    #[cold]
    pub(crate) fn refuse_leased(&mut self, connection: ConnectionKey, id: PacketId) -> Option<()> {
        let key = self.clients.connections.get(connection)?.session?;
        let outbound = &self.clients.sessions.get(key)?.outbound;
        self.clients
            .streams
            .readers
            .touch_session(key, |it| it.refuse(id, outbound))
            .then(|| self.wake_streams())
    }

    /// Turns the consumers of deleted queues into shared subscriptions, and with `is_adding` also the reverse.
    pub(super) fn convert_groups(&mut self, is_adding: bool, out: &mut Outputs) {
        let mut denied = Vec::new();
        let mut next = SubscriptionId::from(GroupId::from_bits(0));
        while let Some((id, Some(target))) = self.router.index().first_from(next)
            && let Some(group) = id.group()
        {
            next = SubscriptionId::from_bits(id.to_bits() + 1);
            let has_source = self.clients.streams.catalog.source(target).is_some();
            let members = self.router.index().group(group).members().iter();
            let changed = members.filter_map(|member| {
                let key = self.clients.sessions.session_key(member.session);
                let mark = self.clients.sessions.get(key)?.mark;
                let presence = if member.online {
                    Presence::Online
                } else {
                    Presence::Offline
                };
                (self.clients.streams.readers.contains((key, id)) != has_source).then(|| {
                    (
                        key,
                        Interested::new(target, mark, presence, self.clients.sessions.stored(key)),
                    )
                })
            });
            for (key, interested) in changed.collect::<Vec<_>>() {
                // A denied member has no interest until it is allowed again.
                let is_routed = !self.clients.filtered.is_denied(key, id);
                if self.remove_reader(key, id) {
                    self.clients.streams.readers.mark_orphaned((key, id));
                    if is_routed {
                        self.interest_handler()
                            .announce(&interested, Request::Ignored, out);
                    }
                } else if is_adding {
                    if is_routed {
                        self.interest_handler().withdraw(&interested, out);
                    }
                    self.add_reader(key, id, StreamPosition::default());
                    self.start_reader(key, id, None);
                    let (target, subscription) = (
                        self.router.index().target(id),
                        self.router.subscription(id, key),
                    );
                    let denial = subscription
                        .and_then(|it| self.clients.denied_source_of(key, target, it.qos));
                    denied.extend(denial.map(|_| key));
                }
            }
            if !has_source {
                self.router.index_mut().set_routed(group, true);
            }
        }
        for key in denied {
            self.force_recheck(key, self.clients.now, out);
        }
    }

    pub(super) fn run_readers(&mut self, now: Instant, out: &mut Outputs) {
        while let Some((id, mut reader)) = self.clients.streams.readers.next_stopped() {
            if reader.is_consumer
                && let Some(outcomes) = reader.request(0, now)
            {
                self.send_request(id, &reader, outcomes, out);
            }
            self.send_request(id, &reader, StreamBody::Leave, out);
            if let Some((subscribe, _)) = reader.suback {
                self.handle_subscribe_reply(subscribe, now, out);
            }
        }
        for id in self.clients.streams.readers.take_due(self.rng.next()) {
            let Some(mut reader) = self.clients.streams.readers.take(id) else {
                continue;
            };
            let room = self.deliver_pages(&mut reader, out).unwrap_or(0);
            if let Some(request) = reader.request(room, now) {
                self.send_request(id, &reader, request, out);
            }
            let is_paused =
                self.clients.store.journal().is_paused() && !self.cluster.is_replicated();
            let (session, is_resolved) = (reader.session, reader.is_resolved() && !is_paused);
            let suback = reader
                .suback
                .take_if(|(_, deadline)| is_resolved || now >= *deadline);
            let is_drained = reader.is_draining
                && !(reader.awaits_acks() && self.clients.sessions.contains(session));
            self.clients.streams.readers.put_back(id, reader);
            if is_drained {
                self.stop_draining(session, id);
            }
            if let Some((subscribe, _)) = suback {
                if !is_resolved
                    && let Some(connection) = self.clients.sessions.connection_of(session)
                {
                    self.disconnect_because(
                        connection,
                        ReasonCode::ServerBusy,
                        Some("The stream is unavailable"),
                        now,
                        out,
                    );
                }
                self.handle_subscribe_reply(subscribe, now, out);
            }
        }
    }

    /// Delivers what the client takes, and returns the room that is left.
    fn deliver_pages(&mut self, reader: &mut StreamReader, out: &mut Outputs) -> Option<usize> {
        let (key, id) = (reader.session, reader.subscription);
        let (mut scratch, mut count) = (Vec::new(), DELIVERIES_PER_POSITION);
        reader.collect_acks(&self.clients.sessions.get(key)?.outbound);
        if reader.is_draining {
            return None;
        }
        let options = self.router.subscription(id, key)?;
        while core::mem::take(&mut count) == DELIVERIES_PER_POSITION {
            let before = reader.position;
            self.clients.store.journal_mut().begin();
            reader.advance();
            while count < DELIVERIES_PER_POSITION
                && self
                    .clients
                    .deliver_from_stream(reader, options, &mut scratch, out)
                    .is_some()
            {
                reader.advance();
                count += 1;
            }
            if reader.position != before && !reader.is_consumer {
                let position = reader.position;
                self.record_handler().write_position(key, id, position);
            }
        }
        self.clients.watch_window(key);
        Some(self.clients.stream_room(key, options.qos)?.1)
    }

    fn send_request(
        &mut self,
        requester: u64,
        reader: &StreamReader,
        body: StreamBody,
        out: &mut Outputs,
    ) {
        let rpc = StreamRpc {
            name: Arc::clone(&reader.name),
            shard: self.info.shard,
            requester,
            sequence: reader.sequence,
            body,
        };
        self.route_stream_rpc(None, rpc, out);
    }
}
