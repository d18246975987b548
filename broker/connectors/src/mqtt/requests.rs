//! Writes the requests of actions and sources to a shared connection, and matches the broker's answers to them.

use core::task::{Context, Poll};
use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;
use wire_client::VerbError;
use wire_message::Qos;
use wire_mqtt::{PacketId, Publish, PublishProperties, ReasonCode, Side, Version};

use super::link::{Incoming, Link};
use super::publisher::Message;
use super::stall::Progress;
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
    /// Each with its sequence number.
    unanswered: BTreeMap<PacketId, (u64, oneshot::Sender<ReasonCode>)>,
    /// The sequence numbers of the last request that awaits an answer, and of the last that got one.
    last_written: u64,
    last_answered: u64,
    subscribed: BTreeSet<String>,
    /// What has arrived for the sources. The caller takes it after every turn.
    messages: Vec<(Option<PacketId>, SourceMessage)>,
}

impl Requests {
    pub(super) const fn new(link: Link, is_persistent: bool) -> Self {
        Self {
            link,
            is_persistent,
            unanswered: BTreeMap::new(),
            last_written: 0,
            last_answered: 0,
            subscribed: BTreeSet::new(),
            messages: Vec::new(),
        }
    }

    /// Writes a request without sending it. `None` if the transport or the broker's window has no room, or the connection is ending.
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
                self.last_written += 1;
                self.unanswered.insert(id, (self.last_written, reply));
                Some(Answer::Awaited(answer))
            }
            Ok(None) => Some(Answer::Known(Ok(ReasonCode::Success))),
            Err(VerbError::WindowFull | VerbError::NotConnected) => None,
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

    /// A sample for the wait for the oldest request, which all others are behind.
    pub(super) fn progress(&mut self) -> Progress {
        let oldest = self.unanswered.values().map(|it| it.0).min();
        let link = self.link.progress();
        Progress {
            answered: oldest.unwrap_or(self.last_written + 1),
            is_delivered: link.is_delivered || oldest.is_some_and(|it| it < self.last_answered),
            ..link
        }
    }

    /// Ends the subscriptions to the filters that are obsolete.
    pub(super) fn unsubscribe_if(&mut self, is_obsolete: impl FnMut(&String) -> bool) {
        for filter in self.subscribed.extract_if(.., is_obsolete) {
            // This fails only if the connection is lost.
            _ = self.link.unsubscribe(&filter);
        }
    }

    /// Polls a turn of the link. Answers are passed on at once, because the next request may reuse their packet IDs.
    pub(super) fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<Result<(), String>> {
        let polled = self.link.poll_turn(context);
        for incoming in self.link.incoming.drain(..) {
            match incoming {
                Incoming::Published(id, code) | Incoming::Subscribed(id, code) => {
                    if let Some((sequence, reply)) = self.unanswered.remove(&id) {
                        self.last_answered = sequence;
                        _ = reply.send(code);
                    }
                }
                Incoming::Message(id, message) => self.messages.push((id, message)),
                Incoming::Unsubscribed(_) => {}
            }
        }
        polled
    }

    /// The messages that have arrived, oldest first.
    pub(super) fn take_messages(&mut self) -> Vec<(Option<PacketId>, SourceMessage)> {
        core::mem::take(&mut self.messages)
    }
}

#[cfg(test)]
mod tests {
    use core::future::poll_fn;
    use core::time::Duration;

    use tokio::io::AsyncWriteExt as _;
    use tokio::net::{TcpListener, TcpStream};
    use wire_mqtt::Connect;

    use super::*;
    use crate::mqtt::transport::Transport;
    use crate::setting::Tls;

    const CONNACK: &[u8] = &[0x20, 3, 0, 0, 0];
    const PUBACK_1: &[u8] = &[0x40, 2, 0, 1];
    const DISCONNECT: &[u8] = &[0xE0, 1, 0x8B];

    /// A connection whose window holds all packet IDs, and the broker's end of it.
    async fn connect() -> (Requests, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap().to_string();
        let transport = Transport::new(&server, &Tls::default(), &[], Duration::ZERO).unwrap();
        let connect = Connect::new(Version::V5, "bridge");
        let accept = async {
            let (mut broker, _) = listener.accept().await.unwrap();
            broker.write_all(CONNACK).await.unwrap();
            broker
        };
        let (link, broker) = tokio::join!(Link::open(&transport, &connect, u16::MAX), accept);
        let link = link.map_err(String::from).unwrap();
        (Requests::new(link, false), broker)
    }

    fn publish(requests: &mut Requests) -> Option<Answer> {
        requests.write(Request::Publish(&Message {
            key: 0,
            packet: vec![0x30, 4, 0, 1, b't', 0],
            qos: Qos::AtLeastOnce,
            expiry_interval_s: None,
        }))
    }

    async fn turn(requests: &mut Requests) -> Result<(), String> {
        let turn = poll_fn(|context| requests.poll_turn(context));
        let turn = tokio::time::timeout(Duration::from_mins(1), turn).await;
        turn.unwrap()
    }

    #[tokio::test]
    async fn a_message_is_not_rejected_because_the_broker_has_disconnected() {
        let (mut requests, mut broker) = connect().await;
        broker.write_all(DISCONNECT).await.unwrap();
        let reason = loop {
            if let Err(reason) = turn(&mut requests).await {
                break reason;
            }
        };
        assert!(reason.starts_with("the broker disconnected"), "{reason}");
        assert!(publish(&mut requests).is_none());
    }

    #[tokio::test]
    async fn a_reused_packet_id_does_not_get_the_answer_to_its_previous_message() {
        let (mut requests, mut broker) = connect().await;
        let Some(Answer::Awaited(mut first)) = publish(&mut requests) else {
            unreachable!("the window is empty");
        };
        for _ in 1..u16::MAX {
            assert!(publish(&mut requests).is_some());
        }
        broker.write_all(PUBACK_1).await.unwrap();
        let mut next = loop {
            turn(&mut requests).await.unwrap();
            if let Some(Answer::Awaited(next)) = publish(&mut requests) {
                break next;
            }
        };
        assert_eq!(first.try_recv(), Ok(ReasonCode::Success));
        assert_eq!(next.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }
}
