//! Delivery of frames from other nodes to the sessions of this one.

use cluster_link::link::{DeliveryTag, EpochRange, Hello, LinkError, Payload, Target};
use shard_topics::PendingRoute;
use wire_message::{Instant, Qos, ShardId};

use super::codec::DecodedPayload;
use super::inbound::ReceivedFrame;
use super::route::LocalScope;
use crate::engine::Engine;
use crate::engine::publish::Routed;
use crate::interface::{InterestUpdate, Outputs, PeerIncarnation, PublishBatchRef, RingMessage};
use crate::key::InboundLinkKey;
use crate::limits::FRAMES_PER_RUN_MAX;
use crate::persistence::Watermarks;
use crate::routing::{Envelope, RouteWaiter};

/// A message on its way from its frame to sessions.
struct InboundMessage<'a> {
    key: InboundLinkKey,
    /// The result of its route query, if any.
    route: &'a mut Option<Box<PendingRoute>>,
    /// The watermarks that must be durable before the frame is acknowledged.
    waits: &'a mut Watermarks,
}

impl Engine {
    /// Handles a frame from another node.
    ///
    /// Simple publishes are delivered immediately if no frame is queued. The rest is processed by
    /// [`Self::handle_timeout`], which becomes due at once.
    ///
    /// # Errors
    ///
    /// [`LinkError`] if the frame is malformed. Nothing is delivered; close the connection.
    pub fn frame_arrived(
        &mut self,
        key: InboundLinkKey,
        number: u64,
        content: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), LinkError> {
        // This link may have stayed open during a cut in which another node went on without this one.
        if (self.cluster.replicated.as_mut()).is_some_and(|it| it.end_silence(key.peer, now)) {
            self.clients.now = now;
            self.reopen_inbound_link(key, out);
        }
        let Some(link) = self.cluster.inbound_links.get_mut(key) else {
            return Ok(());
        };
        let (incarnation, payload) = (link.incarnation, Payload::read(content)?);
        let has_ticks = self.cluster.members.is_joined();
        let is_lazy_ack = has_ticks && payload.as_ref().is_some_and(Payload::is_lazy_ack);
        let progress = &mut link.progress;
        progress.record(number, content.len(), is_lazy_ack);
        let decoded = match payload {
            Some(Payload::Interest(to, _) | Payload::Rpc(to, _)) if self.info.is_node(to) => {
                // It was meant for an earlier incarnation with more shards.
                DecodedPayload::Nothing
            }
            Some(Payload::Interest(to, content)) => {
                let update = InterestUpdate {
                    incarnation,
                    shard: key.shard,
                    content,
                };
                if to == self.info.shard {
                    self.handle_interest(update, out);
                } else {
                    let entry = RingMessage::NodeInterest(Box::new(update));
                    self.rings.push(to, entry, out);
                }
                DecodedPayload::Nothing
            }
            Some(Payload::Rpc(to, rpc)) => {
                DecodedPayload::Rpc(to, Some(Box::new(rpc.into_owned())))
            }
            Some(Payload::Message(payload)) => {
                let decoded = DecodedPayload::message(payload, self.info.clock, now)?;
                decoded.fence(|tag| self.cluster.is_fenced(key.peer, tag))
            }

            Some(Payload::Packets(payload)) => {
                let packets = super::codec::packets(&payload, self.info.clock, now);
                let Some(done) = self.deliver_frame_fast(key, number, &packets, now, out) else {
                    return Ok(());
                };
                DecodedPayload::packets(&packets, done)
            }
            None => DecodedPayload::Nothing,
        };
        if let Some(link) = self.cluster.inbound_links.get_mut(key) {
            link.queue.push_back(ReceivedFrame {
                number,
                decoded,
                waits: Watermarks::NONE,
            });
            let (shard, end) = (self.info.shard, Instant::from_nanos(u64::MAX));
            self.info.versions.set_heard(shard, key.peer, end);
            if !core::mem::replace(&mut link.is_busy, true) {
                self.internal.wake(key);
            }
        }
        Ok(())
    }

    /// Delivers a frame's publishes on the fast path, without copying. Returns `None` if the frame
    /// is finished, or else the offset from which it must be queued.
    fn deliver_frame_fast(
        &mut self,
        key: InboundLinkKey,
        number: u64,
        packets: &PublishBatchRef<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<usize> {
        let mut done = 0;
        let link = self.cluster.inbound_links.get_mut(key);
        if link.is_some_and(|link| !link.queue.is_empty()) {
            return Some(done);
        }
        self.clients.now = now;
        self.packets_from_node(packets, &mut done, out);
        self.rings.send_packets(out);
        if packets.parse(done).is_some() {
            return Some(done);
        }
        self.cluster.inbound_links.mark_frame_routed(
            key,
            number,
            Watermarks::NONE,
            &mut self.clients,
        );
        self.cluster.inbound_links.mark_peer_drained(key.peer, now);
        self.settle(now, out);
        None
    }

    /// Processes a link's queued frames until one blocks or the budget is spent.
    pub(in crate::engine::cluster) fn run_inbound_link(
        &mut self,
        key: InboundLinkKey,
        now: Instant,
        out: &mut Outputs,
    ) {
        for _ in 0..FRAMES_PER_RUN_MAX {
            let Some(link) = self.cluster.inbound_links.get_mut(key) else {
                return;
            };
            let Some(mut frame) = link.queue.pop_front() else {
                link.is_busy = false;
                self.cluster.inbound_links.mark_peer_drained(key.peer, now);
                return;
            };
            let mut route = link.route.take();
            if self.deliver_frame(key, &mut frame, &mut route, now, out) {
                self.cluster.inbound_links.mark_frame_routed(
                    key,
                    frame.number,
                    frame.waits,
                    &mut self.clients,
                );
                if self.budget.is_spent() {
                    break;
                }
                continue;
            }
            if let Some(link) = self.cluster.inbound_links.get_mut(key) {
                link.queue.push_front(frame);
            }
            return;
        }
        self.internal.wake(key);
    }

    /// Completes the route query for a link's first queued message.
    pub(in crate::engine::cluster) fn inbound_routed(
        &mut self,
        key: InboundLinkKey,
        route: Box<PendingRoute>,
    ) {
        if let Some(link) = self.cluster.inbound_links.get_mut(key) {
            link.route = Some(route);
            self.internal.wake(key);
        }
    }

    /// Delivers a frame to local sessions. Returns false if it is blocked; a retry is then
    /// arranged.
    fn deliver_frame(
        &mut self,
        key: InboundLinkKey,
        frame: &mut ReceivedFrame,
        route: &mut Option<Box<PendingRoute>>,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let mut inbound = InboundMessage {
            key,
            route,
            waits: &mut frame.waits,
        };
        match &mut frame.decoded {
            DecodedPayload::Rpc(to, rpc) => {
                if let Some(rpc) = rpc.take() {
                    self.route_rpc(key, *to, *rpc, now, out);
                }
                true
            }
            DecodedPayload::Message {
                message,
                plain,
                groups,
                tag,
            } => {
                let scope = LocalScope {
                    plain: *plain,
                    groups,
                };
                let mut envelope = Envelope::shared(message, now);
                envelope.tag = *tag;
                match envelope.tag.as_mut().map(|it| &mut it.target) {
                    Some(Target::Partition(..)) => {
                        return self.receive_addressed(key, &mut envelope, now, out);
                    }
                    Some(Target::Offer { node, .. }) => *node = Some(key.peer),
                    Some(Target::Subscribers) | None => {}
                }
                self.send_local(&mut inbound, &mut envelope, scope, now, out)
            }
            DecodedPayload::Nothing => true,
            DecodedPayload::Packets { packets, done } => {
                let is_done = self.send_packets(&mut inbound, &packets.borrowed(), done, now, out);
                self.rings.send_packets(out);
                is_done
            }
        }
    }

    /// Routes a frame's publishes locally, advancing the offset `done`. Returns false if it is blocked or must yield.
    fn send_packets(
        &mut self,
        inbound: &mut InboundMessage<'_>,
        packets: &PublishBatchRef<'_>,
        done: &mut usize,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let scope = LocalScope {
            plain: true,
            groups: &[],
        };
        loop {
            if inbound.route.is_none() {
                self.packets_from_node(packets, done, out);
            }
            let Some((plain, packet)) = packets.parse(*done) else {
                return true;
            };
            if let Some(message) = packets.checked(&plain) {
                self.rings.send_packets(out);
                let mut envelope =
                    Envelope::borrowed(message, now).arrived(packets.arrived_at(now));
                if !self.send_local(inbound, &mut envelope, scope, now, out) {
                    return false;
                }
            }
            *done += packet.len();
            if self.budget.is_spent() {
                self.internal.wake(inbound.key);
                return false;
            }
        }
    }

    /// Routes one message to this node's sessions. Returns false if it must wait.
    fn send_local(
        &mut self,
        inbound: &mut InboundMessage<'_>,
        envelope: &mut Envelope<'_>,
        scope: LocalScope<'_>,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let key = inbound.key;
        envelope.is_urgent = envelope.message().qos != Qos::AtMostOnce;
        if envelope.is_urgent {
            // The sender knows of no stored subscription, and wants no confirmation.
            envelope.tag.get_or_insert(DeliveryTag {
                epochs: EpochRange::ALL,
                ..DeliveryTag::default()
            });
        }
        let route = inbound.route.take();
        match self.route_locally(envelope, route.as_deref(), &scope, now, out) {
            Routed::Sent(any, more) => {
                self.clients.count_from_node(any, 1);
                match envelope.tag {
                    Some(tag) => self.cluster.confirm_after(key, tag, more),
                    None => inbound.waits.join(&more),
                }
                true
            }
            Routed::Behind | Routed::NoRoom(_) => {
                self.internal.block(key);
                false
            }
            Routed::Unknown => {
                let topic = envelope.message().topic.to_owned();
                self.query_route(&topic, RouteWaiter::InboundLink(key), false, out);
                false
            }
        }
    }

    /// Opens a link, or resets it for a new incarnation of its node. Frames that are already queued
    /// are still delivered.
    pub fn open_inbound_link(
        &mut self,
        incarnation: PeerIncarnation,
        hello: &Hello,
        out: &mut Outputs,
    ) -> InboundLinkKey {
        let key = InboundLinkKey {
            peer: incarnation.peer,
            shard: ShardId(hello.shard),
        };
        self.cluster.inbound_links.open(key, incarnation, hello);
        self.register_node(incarnation, out);
        // The node may have been asked before it had a link to answer on.
        self.reopen_inbound_link(key, out);
        key
    }

    /// Continues a link on a new connection. Notifies all local shards, because the node could not
    /// answer their requests in the meantime.
    pub fn reopen_inbound_link(&mut self, key: InboundLinkKey, out: &mut Outputs) {
        self.expect_backlog(self.clients.now);
        self.restart_replica_repair(key.peer);
        let shards = (0..=u8::MAX).map(ShardId).take(self.info.shards);
        for shard in shards.filter(|shard| *shard != self.info.shard) {
            self.rings
                .push(shard, RingMessage::NodeReconnected(key.peer), out);
        }
    }

    /// The frame number to acknowledge: all messages up to it are delivered, and durable if
    /// required. Frames with a lazy acknowledgement are included a few milliseconds later.
    #[must_use]
    pub fn settled_frames(&self, key: InboundLinkKey) -> u64 {
        self.cluster.inbound_links.acknowledged(key)
    }
}
