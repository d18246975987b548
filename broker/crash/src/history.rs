//! The events of a round, totally ordered by the one thread that drives all clients.

use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

use wire_message::Qos;

/// An index into [`History::clients`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientId(pub(crate) usize);

/// An index into [`History::messages`], increasing in publish order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MessageId(pub(crate) u32);

/// The client properties that the audit needs.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) name: String,
    /// How long its session outlives a connection.
    pub(crate) expiry: Duration,
    /// Its cluster node; 0 for a standalone broker.
    pub(crate) node: usize,
}

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// An empty message that clears a retained one.
    Clear,
    /// A delayed publish, with its delay.
    Delayed(Duration),
    /// A message with an expiry interval.
    Expiring(Duration),
    Plain,
    Retained,
    /// A will, with its delay.
    Will(Duration),
}

/// A published message.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) publisher: ClientId,
    /// The topic without a `$delayed` prefix.
    pub(crate) topic: Rc<str>,
    pub(crate) qos: Qos,
    pub(crate) kind: Kind,
}

/// A received message.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    /// `None` if the payload is corrupt or from another round.
    pub(crate) message: Option<MessageId>,
    pub(crate) topic: Rc<str>,
    pub(crate) qos: Qos,
    /// Sent because it was retained when the client subscribed.
    pub(crate) retain: bool,
    /// Without a payload.
    pub(crate) empty: bool,
    /// The subscription identifiers.
    pub(crate) identifiers: Vec<u32>,
    /// Its offset, if it comes from a stream or a queue.
    pub(crate) offset: Option<u64>,
}

/// An event in the history.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// Either side closed the connection.
    Closed(ClientId),
    /// CONNACK arrived.
    Connected { client: ClientId, present: bool },
    /// CONNECT was written.
    Connecting { client: ClientId, clean: bool },
    /// A message was delivered.
    Delivered(ClientId, Delivery),
    /// From here on a cluster may change partition leaders, which ends connections and repeats
    /// unconfirmed QoS 1 messages.
    Failover,
    /// The broker violated the protocol or refused a valid request.
    Fault(ClientId, String),
    /// Data acknowledged after this time may have been lost in a crash.
    RolledBack { since: Duration },
    /// The broker process was stopped or killed.
    Killed,
    /// A probe of the retained messages has finished.
    ProbeFinished(ClientId),
    /// A probe of the retained messages has started.
    ProbeStarted(ClientId),
    /// PUBLISH, or CONNECT with a will, was written, for the first time or again.
    Sent(MessageId),
    /// The broker listens.
    Started { shards: u32 },
    /// SUBACK arrived.
    Subscribed(ClientId, Rc<str>),
    /// SUBSCRIBE was written; `identifier` 0 for none.
    Subscribing {
        client: ClientId,
        filter: Rc<str>,
        qos: Qos,
        identifier: u32,
    },
    /// PUBACK or PUBREC arrived: the broker owns the message.
    Acknowledged(MessageId),
    /// UNSUBACK arrived.
    Unsubscribed(ClientId, Rc<str>),
    /// UNSUBSCRIBE was written.
    Unsubscribing(ClientId, Rc<str>),
    /// A will was discarded: its client reconnected after a normal DISCONNECT.
    Withdrawn(MessageId),
}

/// The record of one round.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) clients: Vec<Client>,
    pub(crate) messages: Vec<Message>,
    /// Timestamps are monotonic and relative to the start of the round.
    pub(crate) events: Vec<(Duration, Event)>,
    /// Whether a QoS 2 message must reach only one member of a group, as in a cluster.
    pub(crate) is_shared_exactly_once: bool,
    /// Whether a node may keep running without a majority, so that its commits stall.
    pub(crate) may_lose_majority: bool,
}

impl History {
    pub(crate) fn client(&self, id: ClientId) -> &Client {
        self.clients
            .get(id.0)
            .expect("ids are given by the history")
    }

    pub(crate) fn message(&self, id: MessageId) -> Option<&Message> {
        self.messages.get(usize::try_from(id.0).ok()?)
    }

    pub(crate) fn add_client(&mut self, client: Client) -> ClientId {
        self.clients.push(client);
        ClientId(self.clients.len() - 1)
    }

    pub(crate) fn add_message(&mut self, message: Message) -> MessageId {
        let id = u32::try_from(self.messages.len()).expect("the message count fits the id type");
        self.messages.push(message);
        MessageId(id)
    }

    /// Every event, a line each.
    pub(crate) fn describe_all(&self) -> String {
        let lines = self
            .events
            .iter()
            .map(|(at, event)| format!("{:9.3} s  {event:?}\n", at.as_secs_f64()));
        lines.collect()
    }

    /// The events of one message and one receiver, one per line.
    pub(crate) fn describe_message(
        &self,
        message: Option<MessageId>,
        client: Option<ClientId>,
    ) -> String {
        let mut lines = String::new();
        for (at, event) in &self.events {
            let concerns = match event {
                Event::RolledBack { .. }
                | Event::Killed
                | Event::Failover
                | Event::Started { .. } => true,
                Event::Sent(id) | Event::Acknowledged(id) | Event::Withdrawn(id) => {
                    message == Some(*id)
                }
                Event::Delivered(id, delivery) => {
                    client == Some(*id) && message.is_some() && delivery.message == message
                }
                Event::Closed(id)
                | Event::Connected { client: id, .. }
                | Event::Connecting { client: id, .. }
                | Event::Fault(id, _)
                | Event::ProbeFinished(id)
                | Event::ProbeStarted(id)
                | Event::Subscribed(id, _)
                | Event::Subscribing { client: id, .. }
                | Event::Unsubscribed(id, _)
                | Event::Unsubscribing(id, _) => client == Some(*id),
            };
            if concerns {
                // Writing to a String cannot fail.
                let _ = writeln!(lines, "    {:9.3} s  {event:?}", at.as_secs_f64());
            }
        }
        lines
    }
}
