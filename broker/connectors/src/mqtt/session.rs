//! One connection of the pool, and its task. It also serves the sources that share it.

use core::convert::Infallible;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use wire_client::VerbError;
use wire_message::Qos;
use wire_mqtt::{PacketId, Publish, PublishProperties, ReasonCode, Side, Version};

use super::inbox::Inbox;
use super::link::{Incoming, Link};
use super::publisher::Message;
use super::subscriber::Subscription;
use crate::contract::{Failure, SourceSettings};

/// Requests that wait for the task. Further callers wait for room.
const QUEUE_REQUESTS: usize = 256;

pub(super) enum Request {
    Publish(Arc<Message>),
    Subscribe(Subscription),
    Unsubscribe(String),
}

/// The broker's reason code, or why there is none.
type Answer = Result<ReasonCode, Failure>;

type Queued = (Request, oneshot::Sender<Answer>);

/// What a connection does besides publishing.
#[derive(Default)]
pub(super) struct Sharing {
    /// The connector's sources, if some may use this connection.
    pub(super) sources: Option<watch::Receiver<SourceSettings>>,
    /// Whether all of them do, and not only those with `no_local`.
    pub(super) takes_all: bool,
    /// Whether the broker keeps the session.
    pub(super) is_persistent: bool,
}

/// Dropping it closes the connection.
pub(super) struct Session {
    pub(super) inbox: watch::Sender<Inbox>,
    queue: mpsc::Sender<Queued>,
    ended: Arc<OnceLock<String>>,
    _task: JoinSet<()>,
}

impl Session {
    pub(super) fn spawn(link: Link, sharing: Sharing) -> Self {
        let (queue, requests) = mpsc::channel(QUEUE_REQUESTS);
        let inbox = watch::Sender::new(Inbox::new(sharing.is_persistent));
        let mut driver = Driver {
            link,
            sharing,
            inbox: inbox.clone(),
            requests,
            next: None,
            unanswered: BTreeMap::new(),
            subscribed: BTreeSet::new(),
        };
        driver.update_sources();
        let (ended, mut task) = (Arc::new(OnceLock::new()), JoinSet::new());
        let end = Arc::clone(&ended);
        task.spawn(async move {
            // The reason is set before the requests are dropped.
            let Err(reason) = driver.run().await;
            _ = end.set(reason);
        });
        Self {
            inbox,
            queue,
            ended,
            _task: task,
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.ended.get().cloned().map_or(Ok(()), Err)
    }

    /// Waits until the connection has ended, and returns why.
    pub(super) async fn ended(&self) -> String {
        self.queue.closed().await;
        let reason = self.check().err();
        reason.unwrap_or_else(|| "connection lost".to_owned())
    }

    /// Queues `request`, whose result [`Self::answer`] gives.
    pub(super) async fn request(&self, request: Request) -> oneshot::Receiver<Answer> {
        let (reply, answer) = oneshot::channel();
        _ = self.queue.send((request, reply)).await;
        answer
    }

    /// Returns when the UNSUBSCRIBE is written, or the connection is lost.
    pub(super) async fn unsubscribe(&self, filter: String) {
        let answer = self.request(Request::Unsubscribe(filter)).await;
        _ = answer.await;
    }

    pub(super) async fn answer(&self, answer: oneshot::Receiver<Answer>) -> Answer {
        match answer.await {
            Ok(answer) => answer,
            Err(_) => Err(Failure::Retry(self.ended().await)),
        }
    }
}

struct Driver {
    link: Link,
    sharing: Sharing,
    inbox: watch::Sender<Inbox>,
    requests: mpsc::Receiver<Queued>,
    /// The request that did not fit into the window.
    next: Option<Queued>,
    unanswered: BTreeMap<PacketId, oneshot::Sender<Answer>>,
    subscribed: BTreeSet<String>,
}

impl Driver {
    async fn run(&mut self) -> Result<Infallible, String> {
        let mut confirmations = self.inbox.subscribe();
        loop {
            self.acknowledge();
            self.write_requests();
            let takes_more = self.next.is_none() && self.link.has_room();
            let has_room = self.inbox.borrow().has_room();
            let mut turn = Ok(());
            tokio::select! {
                result = self.link.turn(), if has_room => turn = result,
                Some(request) = self.requests.recv(), if takes_more => self.next = Some(request),
                Some(()) = changed(self.sharing.sources.as_mut()) => self.update_sources(),
                _ = confirmations.changed() => {}
            }
            self.take_incoming();
            turn?;
        }
    }

    /// Passes the configured sources to the inbox, and ends the subscriptions of the others.
    fn update_sources(&mut self) {
        let Sharing {
            sources: Some(sources),
            takes_all,
            is_persistent,
        } = &mut self.sharing
        else {
            return;
        };
        let mut sharing = Vec::new();
        for (name, settings) in &*sources.borrow_and_update() {
            // A persistent session queues for a disabled source.
            if (*is_persistent || settings["enable"] == true)
                && let Ok(subscription) = Subscription::parse(&settings["parameters"])
                && (*takes_all || subscription.no_local)
            {
                sharing.push((Arc::<str>::from(name.as_str()), subscription));
            }
        }
        let is_obsolete = |topic: &String| sharing.iter().all(|it| it.1.topic != *topic);
        for topic in self.subscribed.extract_if(.., is_obsolete) {
            // This fails only if the connection is lost.
            _ = self.link.unsubscribe(&topic);
        }
        self.inbox.send_modify(|inbox| inbox.set_sources(sharing));
    }

    fn acknowledge(&mut self) {
        let mut packet_ids = Vec::new();
        // No source waits for this change.
        self.inbox.send_if_modified(|inbox| {
            packet_ids = inbox.take_confirmed();
            false
        });
        for id in packet_ids {
            // This fails only if the connection is lost.
            _ = self
                .link
                .write(|client, now, out| client.acknowledge(id, ReasonCode::Success, now, out));
        }
    }

    fn write_requests(&mut self) {
        while self.link.has_room()
            && let Some((request, reply)) =
                self.next.take().or_else(|| self.requests.try_recv().ok())
        {
            if reply.is_closed() {
                continue;
            }
            let written = match &request {
                Request::Subscribe(subscription) => {
                    self.subscribed.insert(subscription.topic.clone());
                    subscription.send(&mut self.link).map(Some)
                }
                Request::Unsubscribe(filter) => self.link.unsubscribe(filter).map(|_| None),
                Request::Publish(message) => {
                    match Publish::decode(&message.packet, Version::V5, Side::Server) {
                        Ok(publish) => self.publish(publish, message),
                        Err(error) => {
                            _ = reply.send(Err(Failure::Rejected(error.to_string())));
                            continue;
                        }
                    }
                }
            };
            match written {
                Ok(Some(id)) => _ = self.unanswered.insert(id, reply),
                Ok(None) => _ = reply.send(Ok(ReasonCode::Success)),
                Err(VerbError::WindowFull) => {
                    self.next = Some((request, reply));
                    break;
                }
                Err(error) => _ = reply.send(Err(Failure::Rejected(error.to_string()))),
            }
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
            Qos::ExactlyOnce if self.sharing.is_persistent => Qos::AtLeastOnce,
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

    fn take_incoming(&mut self) {
        let mut messages = Vec::new();
        for incoming in self.link.incoming.drain(..) {
            match incoming {
                Incoming::Published(id, code) | Incoming::Subscribed(id, code) => {
                    if let Some(reply) = self.unanswered.remove(&id) {
                        _ = reply.send(Ok(code));
                    }
                }
                Incoming::Message(id, message) => messages.push((id, message)),
                Incoming::Unsubscribed(_) => {}
            }
        }
        if messages.is_empty() {
            return;
        }
        // A source that was just added must get the first messages of its subscription.
        let sources = self.sharing.sources.as_ref();
        if sources.is_some_and(|it| it.has_changed().unwrap_or_default()) {
            self.update_sources();
        }
        self.inbox.send_modify(|inbox| {
            for (id, message) in messages {
                inbox.push(id, message);
            }
        });
    }
}

/// Waits for new settings. `None` if there will be none.
async fn changed(sources: Option<&mut watch::Receiver<SourceSettings>>) -> Option<()> {
    sources?.changed().await.ok()
}
