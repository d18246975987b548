//! Writes the requests of actions and sources to a shared connection, and matches the broker's answers to them.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;
use wire_client::VerbError;
use wire_message::Qos;
use wire_mqtt::{PacketId, Publish, PublishProperties, ReasonCode, Side, Version};

use super::link::{Incoming, Link};
use super::publisher::Message;
use super::subscriber::Subscription;
use crate::SourceMessage;
use crate::contract::Failure;

#[derive(Clone, Copy)]
pub(super) enum Request<'a> {
    Publish(&'a Message),
    Subscribe(&'a Subscription),
    Unsubscribe(&'a str),
}

/// The outcome of a request.
pub(super) enum Answer {
    /// It needs no answer from the broker, or was not written.
    Known(Result<ReasonCode, Failure>),
    /// The broker's reason code. The sender is dropped with the connection.
    Awaited(oneshot::Receiver<ReasonCode>),
}

/// A connection, and what has been requested on it.
pub(super) struct Requests {
    pub(super) link: Link,
    /// Whether the broker keeps the session.
    is_persistent: bool,
    unanswered: BTreeMap<PacketId, oneshot::Sender<ReasonCode>>,
    subscribed: BTreeSet<String>,
}

impl Requests {
    pub(super) const fn new(link: Link, is_persistent: bool) -> Self {
        Self {
            link,
            is_persistent,
            unanswered: BTreeMap::new(),
            subscribed: BTreeSet::new(),
        }
    }

    /// Writes a request without sending it. `None` if the transport or the broker's window has no room.
    pub(super) fn write(&mut self, request: Request<'_>) -> Option<Answer> {
        if !self.link.has_room() {
            return None;
        }
        let rejected = |reason| Answer::Known(Err(Failure::Rejected(reason)));
        let written = match request {
            Request::Subscribe(subscription) => {
                self.subscribed.insert(subscription.topic.clone());
                subscription.send(&mut self.link).map(Some)
            }
            Request::Unsubscribe(filter) => self.link.unsubscribe(filter).map(|_| None),
            Request::Publish(message) => {
                match Publish::decode(&message.packet, Version::V5, Side::Server) {
                    Ok(publish) => self.publish(publish, message),
                    Err(error) => return Some(rejected(error.to_string())),
                }
            }
        };
        match written {
            Ok(Some(id)) => {
                let (reply, answer) = oneshot::channel();
                self.unanswered.insert(id, reply);
                Some(Answer::Awaited(answer))
            }
            Ok(None) => Some(Answer::Known(Ok(ReasonCode::Success))),
            Err(VerbError::WindowFull) => None,
            Err(error) => Some(rejected(error.to_string())),
        }
    }

    fn publish(
        &mut self,
        mut publish: Publish<'_>,
        message: &Message,
    ) -> Result<Option<PacketId>, VerbError> {
        // A resumed session may know the packet ID from before a restart, and at QoS 2 the broker
        // would then discard the new message as a duplicate.
        publish.qos = match message.qos {
            Qos::ExactlyOnce if self.is_persistent => Qos::AtLeastOnce,
            qos @ (Qos::AtMostOnce | Qos::AtLeastOnce | Qos::ExactlyOnce) => qos,
        };
        publish.properties.expiry_interval_s = message.expiry_interval_s;
        self.link.write(|client, now, out| {
            if client.version() != Version::V5 {
                publish.properties = PublishProperties::default();
            }
            publish.qos = publish.qos.min(client.maximum_qos());
            client.publish(&publish, now, out)
        })
    }

    /// Ends the subscriptions to the filters that are obsolete.
    pub(super) fn unsubscribe_if(&mut self, is_obsolete: impl FnMut(&String) -> bool) {
        for filter in self.subscribed.extract_if(.., is_obsolete) {
            // This fails only if the connection is lost.
            _ = self.link.unsubscribe(&filter);
        }
    }

    /// Passes on the answers that have arrived, and returns the messages.
    pub(super) fn take_incoming(&mut self) -> Vec<(Option<PacketId>, SourceMessage)> {
        let mut messages = Vec::new();
        for incoming in self.link.incoming.drain(..) {
            match incoming {
                Incoming::Published(id, code) | Incoming::Subscribed(id, code) => {
                    if let Some(reply) = self.unanswered.remove(&id) {
                        _ = reply.send(code);
                    }
                }
                Incoming::Message(id, message) => messages.push((id, message)),
                Incoming::Unsubscribed(_) => {}
            }
        }
        messages
    }
}
