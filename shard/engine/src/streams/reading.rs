//! Starting, running and stopping the readers of this shard's sessions.

use std::sync::Arc;

use shard_topics::{GroupId, SubscriptionId};
use store_model::StreamPosition;
use wire_message::FilterTarget;
use wire_mqtt::PacketId;

use super::{StreamAction, StreamHandler, StreamReader, Streams};
use crate::catalog::{Catalog, named_group};
use crate::interface::{Interested, StreamBody};
use crate::key::{ConnectionKey, SessionKey, SubscribeKey};
use crate::routing::{Router, presence};

impl Streams {
    /// Returns whether a new subscription reads a stream or queue. Its interest must then not be announced.
    pub(crate) fn add_reader(
        &mut self,
        (key, id): (SessionKey, SubscriptionId),
        position: StreamPosition,
        catalog: &Catalog,
        router: &mut Router,
    ) -> bool {
        let Some(group) = id.group() else {
            return false;
        };
        let Some(source) = catalog.source(router.index().target(id)) else {
            return false;
        };
        router.index_mut().set_routed(group, false);
        self.readers.insert((key, id), source, position);
        true
    }

    /// Whether a subscription reads a stream or queue.
    pub(crate) fn is_reader(&self, key: SessionKey, id: SubscriptionId) -> bool {
        self.readers.contains((key, id))
    }

    /// Whether a session may have another such subscription.
    pub(crate) fn has_room_for_reader(&self, key: SessionKey) -> bool {
        !self.readers.is_full(key)
    }

    /// The position of a subscription to a stream.
    pub(crate) fn position(&self, key: SessionKey, id: SubscriptionId) -> Option<StreamPosition> {
        self.readers.position((key, id))
    }

    /// The IDs of the readers that have work. They begin at a random one, so that those of one session share its window.
    pub(crate) fn due_readers(&mut self, random: u64) -> Vec<u64> {
        self.readers.take_due(random)
    }

    /// Takes a reader out until [`StreamHandler::return_reader`], so that its session can be served meanwhile.
    pub(crate) fn take_reader(&mut self, id: u64) -> Option<Box<StreamReader>> {
        self.readers.take(id)
    }
}

impl StreamHandler<'_> {
    /// Starts reading if the subscription has a stream and a client. Returns whether `subscribe` must wait for its position.
    pub(crate) fn start_reader(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        subscribe: Option<SubscribeKey>,
    ) -> bool {
        let session = self
            .sessions
            .get_mut(key)
            .filter(|it| it.connection.is_some() && !self.filtered.is_denied(key, id));
        let Some(session) = session.filter(|_| self.streams.readers.contains((key, id))) else {
            return false;
        };
        session.replays_or_default().has_readers = true;
        let filter = self.router.index().target(id).filter().to_owned();
        let reader = self
            .streams
            .readers
            .start((key, id), self.rng.next(), filter);
        let reader =
            reader.filter(|it| !it.is_consumer && !it.is_resolved() && it.suback.is_none());
        let waits = reader.is_some();
        if let Some(reader) = reader {
            reader.suback = subscribe.map(|it| (it, self.now + self.settings.store_wait_max));
        }
        self.wake();
        waits
    }

    /// Returns whether an ended subscription has read a stream or queue.
    pub(crate) fn remove_reader(&mut self, key: SessionKey, id: SubscriptionId) -> bool {
        // The client may still acknowledge what it has been sent, [v5 3.10.4-3].
        if let Some(session) = self.sessions.get(key)
            && session
                .connection
                .is_some_and(|it| self.connections.contains(it))
            && let Some(reader) = self.streams.readers.drain((key, id))
        {
            reader.stop(&session.outbound);
            self.wake();
        }
        self.stop_reader(key, id);
        self.streams.readers.remove((key, id))
    }

    /// The subscriptions that an UNSUBSCRIBE means by the name of a deleted stream or queue, whose filter is unknown.
    pub(crate) fn orphaned_readers(&self, key: SessionKey, text: &str) -> Vec<String> {
        let (Some((name, own)), Some(session)) = (named_group(text), self.sessions.get(key)) else {
            return Vec::new();
        };
        let streams = &self.streams;
        let ids = self.sessions.groups_of(key).into_iter();
        ids.filter_map(|id| {
            let target @ FilterTarget::Shared(group, filter) = self.router.index().target(id)
            else {
                return None;
            };
            let is_orphaned =
                streams.readers.is_orphaned((key, id)) || self.catalog.is_deleted(target);
            let filter = filter.as_str();
            let is_named = group.as_str() == name
                && (own.is_none() || own == filter.strip_prefix(session.mount()));
            (is_orphaned && is_named).then(|| format!("$share/{name}/{filter}"))
        })
        .collect()
    }

    /// Stops the readers of a session whose connection has ended.
    pub(crate) fn stop_readers(&mut self, key: SessionKey) {
        for id in self.sessions.groups_of(key) {
            self.stop_reader(key, id);
        }
        for id in self.streams.readers.draining_of(key) {
            self.stop_draining(key, id);
        }
    }

    fn stop_draining(&mut self, key: SessionKey, id: u64) -> Option<()> {
        self.wake();
        let reader = self.streams.readers.stop_draining(id)?;
        let outbound = &mut self.sessions.get_mut(key)?.outbound;
        for packet_id in reader.stop(outbound) {
            outbound.puback(packet_id);
        }
        Some(())
    }

    /// Stops reading at the current position, if the subscription reads a stream or queue.
    pub(crate) fn stop_reader(&mut self, key: SessionKey, id: SubscriptionId) -> Option<()> {
        let reader = self.streams.readers.stop((key, id))?;
        let session = self.sessions.get_mut(key)?;
        for packet_id in reader.stop(&session.outbound) {
            // The message goes to another consumer, and is not retransmitted to this one.
            if session
                .connection
                .is_none_or(|it| !self.connections.contains(it))
            {
                session.outbound.puback(packet_id);
            }
        }
        self.wake();
        Some(())
    }

    /// Continues with the streams of a session that has room and no retained messages left.
    pub(crate) fn resume_readers(&mut self, key: SessionKey) {
        if self.streams.readers.touch_session(key, |_| {}) {
            self.wake();
        } else if let Some(session) = self.sessions.get_mut(key) {
            session.replays_or_default().has_readers = false;
            session.end_replays();
        }
    }

    /// Marks a queue's delivery as failed after a PUBACK with an error. Call it while the packet ID is still in flight.
    pub(crate) fn refuse_leased(&mut self, connection: ConnectionKey, id: PacketId) -> Option<()> {
        let key = self.connections.get(connection)?.session?;
        let outbound = &self.sessions.get(key)?.outbound;
        self.streams
            .readers
            .touch_session(key, |it| it.refuse(id, outbound))
            .then(|| self.wake())
    }

    /// Turns the consumers of deleted queues into shared subscriptions, and with `is_adding` also the reverse.
    pub(super) fn convert_groups(&mut self, is_adding: bool) {
        let mut added = Vec::new();
        let mut next = SubscriptionId::from(GroupId::from_bits(0));
        while let Some((id, Some(target))) = self.router.index().first_from(next)
            && let Some(group) = id.group()
        {
            next = SubscriptionId::from_bits(id.to_bits() + 1);
            let has_source = self.catalog.source(target).is_some();
            let members = self.router.index().group(group).members().iter();
            let changed = members.filter_map(|member| {
                let key = self.sessions.session_key(member.session);
                let mark = self.sessions.get(key)?.mark;
                let presence = presence(member.online);
                (self.streams.readers.contains((key, id)) != has_source).then(|| {
                    (
                        key,
                        Interested::new(target, mark, presence, self.sessions.stored(key)),
                    )
                })
            });
            for (key, interested) in changed.collect::<Vec<_>>() {
                // A denied member has no interest until it is allowed again.
                let is_routed = !self.filtered.is_denied(key, id);
                if self.remove_reader(key, id) {
                    self.streams.readers.mark_orphaned((key, id));
                    if is_routed {
                        self.actions.push(StreamAction::AnnounceMember(interested));
                    }
                } else if is_adding {
                    if is_routed {
                        self.actions.push(StreamAction::Withdraw(interested));
                    }
                    let position = StreamPosition::default();
                    self.streams
                        .add_reader((key, id), position, self.catalog, self.router);
                    self.start_reader(key, id, None);
                    added.push((key, id));
                }
            }
            if !has_source {
                self.router.index_mut().set_routed(group, true);
            }
        }
        if !added.is_empty() {
            self.actions.push(StreamAction::Authorize(added));
        }
    }

    /// Tells the leader of the next reader that has stopped. Returns false if there is none.
    pub(crate) fn report_stopped(&mut self) -> bool {
        let Some((id, mut reader)) = self.streams.readers.next_stopped() else {
            return false;
        };
        if reader.is_consumer
            && let Some(outcomes) = reader.request(0, self.now)
        {
            self.send_request(id, &reader, outcomes);
        }
        self.send_request(id, &reader, StreamBody::Leave);
        if let Some((subscribe, _)) = reader.suback {
            self.actions.push(StreamAction::Subscribed(subscribe));
        }
        true
    }

    /// Takes a reader back after its deliveries, and asks for as much as its client has `room` for.
    pub(crate) fn return_reader(&mut self, id: u64, mut reader: Box<StreamReader>, room: usize) {
        if let Some(request) = reader.request(room, self.now) {
            self.send_request(id, &reader, request);
        }
        let is_replicated = self.partitions.is_some();
        let is_paused = self.store.journal().is_paused() && !is_replicated;
        let (session, is_resolved) = (reader.session, reader.is_resolved() && !is_paused);
        let suback = reader
            .suback
            .take_if(|(_, deadline)| is_resolved || self.now >= *deadline);
        let is_drained =
            reader.is_draining && !(reader.awaits_acks() && self.sessions.contains(session));
        self.streams.readers.put_back(id, reader);
        if is_drained {
            self.stop_draining(session, id);
        }
        if let Some((subscribe, _)) = suback {
            if !is_resolved && let Some(connection) = self.sessions.connection_of(session) {
                self.actions.push(StreamAction::Disconnect(connection));
            }
            self.actions.push(StreamAction::Subscribed(subscribe));
        }
    }

    fn send_request(&mut self, id: u64, reader: &StreamReader, body: StreamBody) {
        self.ask_leader(Arc::clone(&reader.name), (id, reader.sequence), body);
    }
}
