//! A client's connection to a random node.

use shard_replication::Member;
use wire_client::{Client, Event, Settings};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{Connect, FilterRequest, Publish, SubscribeProperties};

use crate::replicated::context::{Context, label};
use crate::replicated::logs::{messages_in, payload};
use crate::replicated::machine::ConnectionId;
use crate::replicated::node::Node;
use crate::replicated::world::running;
use crate::violation::Violation;

/// What a client learns from the broker.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reply {
    /// With Session Present.
    Connected(bool),
    Delivered(usize),
    /// Whether the message was accepted.
    Published(bool),
    Subscribed,
}

pub(super) struct Connection {
    node: Member,
    socket: ConnectionId,
    protocol: Client,
    unsent: Vec<u8>,
    pub(super) is_accepted: bool,
    pub(super) has_ended: bool,
}

impl Connection {
    /// Returns `None` if the chosen node is down.
    pub(super) fn open(
        connect: &Connect<'_>,
        socket: ConnectionId,
        nodes: &mut [Option<Node>],
        context: &mut Context,
    ) -> Option<Self> {
        let machine = context.rng.below(nodes.len());
        let node = nodes[machine].as_mut()?;
        let (mut protocol, mut unsent) = (Client::new(Settings::default()), Vec::new());
        let sent = protocol.connect(connect, context.now, &mut unsent);
        sent.expect("the packet is valid");
        node.machine.open(socket, context.now);
        Some(Self {
            node: node.process.member,
            socket,
            protocol,
            unsent,
            is_accepted: false,
            has_ended: false,
        })
    }

    /// Handles what has arrived, and sends what is pending.
    pub(super) fn exchange(
        &mut self,
        id: &str,
        nodes: &mut [Option<Node>],
        context: &mut Context,
    ) -> Result<Vec<Reply>, Violation> {
        let (now, mut replies) = (context.now, Vec::new());
        let Some(node) = running(nodes, self.node) else {
            self.has_ended = true;
            return Ok(replies);
        };
        let (bytes, has_ended) = node.machine.take(self.socket);
        let handle = |event: Event<'_>| {
            if let Event::Connected(connack) = event {
                replies.push(Reply::Connected(connack.session_present));
            } else if let Event::Delivered(delivery) = event {
                replies.extend(messages_in(delivery.publish.payload).map(Reply::Delivered));
            } else if let Event::Published(_, reason) = event {
                replies.push(Reply::Published(!reason.is_error()));
            } else if let Event::Subscribed(_) = event {
                replies.push(Reply::Subscribed);
            }
        };
        let result = self
            .protocol
            .handle_input(&bytes, now, &mut self.unsent, handle);
        result.map_err(|it| Violation::new("well_formed", format!("{id}: {it}")))?;
        for reply in &replies {
            let name = label(self.node.node);
            context.log(format_args!("{id} on n{name}: {reply:?}"));
            self.is_accepted |= matches!(reply, Reply::Connected(_));
        }
        self.has_ended = has_ended;
        if !has_ended && !self.unsent.is_empty() {
            let bytes = core::mem::take(&mut self.unsent);
            node.machine.send(self.socket, &bytes, now);
        }
        Ok(replies)
    }

    pub(super) fn subscribe(&mut self, filters: [&str; 2], now: Instant) {
        let requests = filters.map(|it| FilterRequest::new(it, Qos::AtLeastOnce));
        let properties = SubscribeProperties::default();
        // It fails if DISCONNECT has arrived.
        _ = self
            .protocol
            .subscribe(&requests, properties, now, &mut self.unsent);
    }

    /// Returns false if DISCONNECT has arrived.
    pub(super) fn publish(&mut self, topic: &str, message: usize, now: Instant) -> bool {
        let (topic, text) = (TopicRef::new(topic), payload(message));
        let publish = Publish {
            qos: Qos::AtLeastOnce,
            ..Publish::new(topic.expect("the topic is valid"), text.as_bytes())
        };
        let sent = self.protocol.publish(&publish, now, &mut self.unsent);
        sent.is_ok()
    }

    pub(super) fn close(self, nodes: &mut [Option<Node>], now: Instant) {
        if let Some(node) = running(nodes, self.node) {
            node.machine.disconnect(self.socket, now);
        }
    }
}
