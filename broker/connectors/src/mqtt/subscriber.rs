//! The MQTT source: subscribes, and acknowledges what is durable.
//!
//! It has a connection of its own, unless `no_local` or an exact client ID makes it share one
//! with the actions.

use core::convert::Infallible;
use core::pin::pin;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use core::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;
use wire_client::VerbError;
use wire_message::{FilterTarget, Qos, TopicFilter};
use wire_mqtt::{
    FilterRequest, PacketId, ReasonCode, RetainHandling, SubscribeProperties, Version,
};

use super::duty::{Duty, former_suffixes};
use super::link::{Incoming, Link, OpenError, is_match, reason, size};
use super::requests::Request;
use super::session::Session;
use super::{Mqtt, Pool};
use crate::contract::{Failure, Inlet, Settings, Source};
use crate::limits::MQTT_PENDING_BYTES_MAX;
use crate::setting::parse;
use crate::{Error, Placement, SourceMessage};

/// The time that another node gets to acknowledge its last messages before this one takes over the session.
const HANDOVER_PAUSE: Duration = Duration::from_secs(1);

/// A former session counts as empty after this time without a message.
const DRAINED_AFTER: Duration = Duration::from_secs(1);

/// A former session that sends only messages of other filters for this long is ended.
const STRAY_MESSAGES_TIME_MAX: Duration = Duration::from_secs(30);

/// The subscription on the remote broker.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SubscriberParameters {
    /// Topic filter. One node of a cluster subscribes, or all with `$share/<group>/<filter>`.
    topic: String,
    /// Maximum QoS: 0, 1 or 2.
    #[serde(default = "qos")]
    qos: u8,
    /// Do not receive what the connector's actions publish. Needs `v5` or `bridge_mode`.
    #[serde(default)]
    no_local: bool,
    /// Receive the remote broker's retained messages on subscribing. `false` needs `v5`.
    #[serde(default = "super::yes")]
    retained: bool,
    /// The only node of a cluster that subscribes. Default: any node, with failover.
    node: Option<String>,
}

const fn qos() -> u8 {
    1
}

impl Settings for SubscriberParameters {
    const EXAMPLE: &'static str = r#"{"topic": "commands/#"}"#;
}

/// Validated [`SubscriberParameters`].
#[derive(Clone)]
pub(super) struct Subscription {
    pub(super) topic: String,
    /// `topic` without a `$share` prefix.
    pub(super) filter: TopicFilter,
    pub(super) no_local: bool,
    retained: bool,
    pub(super) node: Option<String>,
    qos: Qos,
}

impl Subscription {
    pub(super) fn parse(parameters: &Value) -> Result<Self, Error> {
        Self::new(parse(parameters)?)
    }

    fn new(parameters: SubscriberParameters) -> Result<Self, Error> {
        let target = FilterTarget::parse(&parameters.topic);
        let target = target.map_err(|it| Error::new("topic", it))?;
        let qos = Qos::from_bits(parameters.qos);
        if parameters.no_local && parameters.topic.starts_with("$share/") {
            return Err(Error::new(
                "no_local",
                "not allowed in a shared subscription",
            ));
        }
        Ok(Self {
            filter: target.filter().to_owned(),
            qos: qos.ok_or_else(|| Error::new("qos", "must be 0, 1 or 2"))?,
            no_local: parameters.no_local,
            retained: parameters.retained,
            node: parameters.node.filter(|it| !it.is_empty()),
            topic: parameters.topic,
        })
    }

    /// Writes the SUBSCRIBE.
    pub(super) fn send(&self, link: &mut Link) -> Result<PacketId, VerbError> {
        link.write(|client, now, out| {
            let is_v5 = client.version() == Version::V5;
            let request = FilterRequest {
                filter: &self.topic,
                qos: self.qos,
                // Before MQTT 5.0, `bridge_mode` asks for the same.
                no_local: self.no_local && is_v5,
                retain_as_published: is_v5,
                // A resumed session has received the retained messages before.
                retain_handling: match (is_v5, self.retained) {
                    (true, true) => RetainHandling::IfNew,
                    (true, false) => RetainHandling::Never,
                    (false, _) => RetainHandling::Always,
                },
            };
            client.subscribe(&[request], SubscribeProperties::default(), now, out)
        })
    }
}

pub(crate) struct Subscriber {
    subscription: Subscription,
    server: String,
    /// Whether this node has no session left under a former client ID.
    is_migrated: AtomicBool,
}

/// What has arrived and is not yet acknowledged.
#[derive(Default)]
struct PendingMessages {
    messages: Vec<SourceMessage>,
    packet_ids: Vec<PacketId>,
    bytes: usize,
    /// Whether a SUBACK has arrived.
    is_subscribed: bool,
    /// The latest UNSUBACK.
    unsubscribed: Option<PacketId>,
}

#[async_trait]
impl Source for Subscriber {
    type Connector = Mqtt;
    type Parameters = SubscriberParameters;

    fn new(parameters: SubscriberParameters, connector: &Mqtt) -> Result<Self, Error> {
        let (subscription, settings) = (Subscription::new(parameters)?, &connector.settings);
        let is_v5 = connector.version() == Some(Version::V5);
        if !subscription.retained && !is_v5 {
            let why = "`false` needs a connector with `proto_ver = v5`";
            return Err(Error::new("retained", why));
        }
        if subscription.no_local && !is_v5 && !settings.bridge_mode {
            let why = "needs a connector with `proto_ver = v5` or `bridge_mode`";
            return Err(Error::new("no_local", why));
        }
        Ok(Self {
            subscription,
            server: settings.server.clone(),
            is_migrated: AtomicBool::new(false),
        })
    }

    async fn run(&self, mqtt: &Mqtt, pool: &Pool, inlet: &dyn Inlet) -> Result<Infallible, String> {
        let duty = || pool.duty(inlet.name(), &self.subscription);
        let mut current = duty();
        loop {
            let end = changed(pool, duty, current.clone());
            if self.subscription.no_local || mqtt.has_exact_ids() {
                tokio::select! {
                    result = self.share(mqtt, pool, &current, inlet) => return result,
                    () = end => {}
                }
            } else {
                Box::pin(self.run_alone(mqtt, pool, &current, inlet, end)).await?;
            }
            if !matches!(current, Duty::Subscribe(_)) {
                sleep(HANDOVER_PAUSE).await;
            }
            let was_waiting = current == Duty::Wait;
            current = duty();
            if current == Duty::Wait && !was_waiting {
                return Err("this node is cut off from its cluster".to_owned());
            }
        }
    }
}

impl Subscriber {
    /// Does `duty` on a connection of its own, until `end`.
    async fn run_alone(
        &self,
        mqtt: &Mqtt,
        pool: &Pool,
        duty: &Duty,
        inlet: &dyn Inlet,
        end: impl Future<Output = ()>,
    ) -> Result<(), String> {
        let client_id = match duty {
            Duty::Wait | Duty::StandBy => None,
            Duty::Subscribe(suffix) => {
                let suffix = mqtt.is_persistent().then_some(suffix.as_str());
                Some(mqtt.client_id(inlet.name(), suffix))
            }
        };
        if *duty != Duty::Wait && !self.is_migrated.load(Relaxed) {
            self.migrate(mqtt, pool, client_id.as_deref(), inlet)
                .await?;
        }
        let Some(client_id) = client_id else {
            if *duty == Duty::StandBy {
                inlet.ready();
            }
            end.await;
            return Ok(());
        };
        let mut link = self.subscribe(mqtt, &client_id).await?;
        if link.is_resumed() {
            for filter in self.former_filters(pool, inlet) {
                link.unsubscribe(&filter).map_err(|it| it.to_string())?;
            }
        }
        self.consume(link, inlet, end).await
    }

    async fn subscribe(&self, mqtt: &Mqtt, client_id: &str) -> Result<Link, String> {
        let mut link = mqtt.open(client_id, !mqtt.is_persistent(), None).await?;
        let sent = self.subscription.send(&mut link);
        sent.map_err(|error| error.to_string())?;
        Ok(link)
    }

    /// The filters of this source's earlier settings. Where they overlap with the present one, a broker may send two copies.
    fn former_filters(&self, pool: &Pool, inlet: &dyn Inlet) -> Vec<String> {
        let filters = placement(pool).history.filters.remove(inlet.name());
        let mut filters = filters.unwrap_or_default();
        filters.retain(|it| *it != self.subscription.topic);
        filters
    }

    /// Delivers and acknowledges until `end`. It finishes its batch first, so that the next node does not get that again.
    async fn consume(
        &self,
        mut link: Link,
        inlet: &dyn Inlet,
        end: impl Future<Output = ()>,
    ) -> Result<(), String> {
        let (mut pending, mut state) = (PendingMessages::default(), Ok(()));
        let mut end = pin!(end);
        while end.as_mut().now_or_never().is_none() {
            if pending.bytes == 0 {
                state?;
                tokio::select! {
                    result = self.receive(&mut link, &mut pending, inlet) => state = result,
                    () = &mut end => break,
                }
                continue;
            }
            // What has arrived is delivered even if the connection is lost meanwhile.
            let batch = core::mem::take(&mut pending);
            let mut delivery = pin!(inlet.deliver(batch.messages));
            loop {
                let reads = state.is_ok() && pending.bytes < MQTT_PENDING_BYTES_MAX;
                tokio::select! {
                    result = &mut delivery => break result?,
                    result = self.receive(&mut link, &mut pending, inlet), if reads => state = result,
                }
            }
            link.acknowledge(batch.packet_ids);
        }
        link.close().await;
        Ok(())
    }

    /// Delivers what waits in this node's sessions under former client IDs, and ends them. `successor` is the present one.
    async fn migrate(
        &self,
        mqtt: &Mqtt,
        pool: &Pool,
        successor: Option<&str>,
        inlet: &dyn Inlet,
    ) -> Result<(), String> {
        let suffixes = former_suffixes(mqtt, &pool.identity.node, &placement(pool));
        let mut is_complete = true;
        for suffix in suffixes {
            let former = mqtt.client_id(inlet.name(), Some(&suffix));
            let mut link = match mqtt.open(&former, false, None).await {
                Ok(link) => link,
                // An ID that is no longer admitted must not stop the source.
                Err(OpenError::Refused(_)) => {
                    is_complete = false;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            if link.is_resumed() {
                if let Some(successor) = successor {
                    self.create_session(mqtt, successor, inlet).await?;
                }
                self.drain(&mut link, inlet).await?;
            }
            link.close().await;
            let clean = mqtt.open(&former, true, None).await?;
            clean.close().await;
        }
        self.is_migrated.store(is_complete, Relaxed);
        Ok(())
    }

    /// Subscribes and disconnects, so that the broker queues new messages while older ones are delivered.
    async fn create_session(
        &self,
        mqtt: &Mqtt,
        client_id: &str,
        inlet: &dyn Inlet,
    ) -> Result<(), String> {
        let mut link = self.subscribe(mqtt, client_id).await?;
        let mut pending = PendingMessages::default();
        while !pending.is_subscribed && pending.bytes < MQTT_PENDING_BYTES_MAX {
            self.receive(&mut link, &mut pending, inlet).await?;
        }
        link.close().await;
        Ok(())
    }

    /// Unsubscribes, and delivers the session's queue. Each UNSUBACK shows that the broker has read the acknowledgements.
    async fn drain(&self, link: &mut Link, inlet: &dyn Inlet) -> Result<(), String> {
        let (mut delivered_at, mut was_empty) = (Instant::now(), false);
        while delivered_at.elapsed() < STRAY_MESSAGES_TIME_MAX || was_empty {
            let id = link.unsubscribe(&self.subscription.topic);
            let id = id.map_err(|error| error.to_string())?;
            let mut pending = PendingMessages::default();
            while pending.unsubscribed != Some(id) && pending.bytes < MQTT_PENDING_BYTES_MAX {
                self.receive(link, &mut pending, inlet).await?;
            }
            match (pending.bytes == 0, was_empty) {
                (true, true) => break,
                (true, false) => sleep(DRAINED_AFTER).await,
                (false, _) => {}
            }
            was_empty = pending.bytes == 0;
            if !pending.messages.is_empty() {
                inlet.deliver(pending.messages).await?;
                delivered_at = Instant::now();
            }
            link.acknowledge(pending.packet_ids);
        }
        Ok(())
    }

    /// Does `duty` on a connection that it shares with the actions.
    async fn share(
        &self,
        mqtt: &Mqtt,
        pool: &Pool,
        duty: &Duty,
        inlet: &dyn Inlet,
    ) -> Result<Infallible, String> {
        let no_local = pool.no_local_session().await?;
        let session = no_local.as_deref().unwrap_or_else(|| pool.first());
        let work = async {
            match duty {
                Duty::Subscribe(_) => return self.run_shared(session, pool, inlet).await,
                Duty::Wait => {}
                Duty::StandBy => {
                    // The session of an exact ID may have subscribed while this node had that duty.
                    if mqtt.has_exact_ids() && self.subscription.node.is_none() {
                        session.unsubscribe(&self.subscription.topic).await;
                    }
                    inlet.ready();
                }
            }
            self.read_inbox(session, inlet).await
        };
        tokio::select! {
            result = work => result,
            reason = session.ended() => Err(reason),
        }
    }

    async fn run_shared(
        &self,
        session: &Session,
        pool: &Pool,
        inlet: &dyn Inlet,
    ) -> Result<Infallible, String> {
        let subscribe = async {
            let answer = session.write(Request::Subscribe(&self.subscription)).await;
            session.flush();
            for filter in self.former_filters(pool, inlet) {
                let is_used = session
                    .inbox
                    .borrow()
                    .subscriptions()
                    .any(|it| it.topic == filter);
                if !is_used {
                    session.unsubscribe(&filter).await;
                }
            }
            match session.answer(answer).await {
                Ok(code) => granted(code).map(|()| inlet.ready()),
                Err(
                    Failure::Retry(reason)
                    | Failure::Rejected(reason)
                    | Failure::Unavailable(reason),
                ) => Err(reason),
                Err(Failure::Each(_) | Failure::Throttled(..) | Failure::Delayed(_)) => {
                    Err("the subscription has failed".to_owned())
                }
            }
        };
        // The SUBACK may wait behind the backlog of a resumed session.
        let ((), never) = tokio::try_join!(subscribe, self.read_inbox(session, inlet))?;
        match never {}
    }

    async fn read_inbox(&self, session: &Session, inlet: &dyn Inlet) -> Result<Infallible, String> {
        let mut changes = session.inbox.subscribe();
        loop {
            let unread = changes.borrow_and_update().read(inlet.name());
            let Some((messages, last)) = unread else {
                _ = changes.changed().await;
                continue;
            };
            let messages = messages.into_iter().map(|it| self.with_server(it));
            inlet.deliver(messages.collect()).await?;
            session
                .inbox
                .send_modify(|inbox| inbox.confirm(inlet.name(), last));
        }
    }

    fn with_server(&self, mut message: SourceMessage) -> SourceMessage {
        let server = self.server.as_str().into();
        message.columns.insert("server".to_owned(), server);
        message
    }

    /// Takes one turn of `link`. Cancel-safe.
    async fn receive(
        &self,
        link: &mut Link,
        pending: &mut PendingMessages,
        inlet: &dyn Inlet,
    ) -> Result<(), String> {
        let mut result = link.turn().await;
        for incoming in link.incoming.drain(..) {
            match incoming {
                Incoming::Subscribed(_, code) => match granted(code) {
                    Ok(()) => {
                        pending.is_subscribed = true;
                        inlet.ready();
                    }
                    Err(reason) => result = Err(reason),
                },
                Incoming::Unsubscribed(id) => pending.unsubscribed = Some(id),
                Incoming::Message(id, message) => {
                    pending.bytes += size(&message);
                    pending.packet_ids.extend(id);
                    // A resumed session may still have the subscription of former settings.
                    if is_match(&self.subscription.filter, &message) {
                        pending.messages.push(self.with_server(message));
                    }
                }
                Incoming::Published(..) => {}
            }
        }
        result
    }
}

/// Waits until `duty` no longer gives `current`.
async fn changed(pool: &Pool, duty: impl Fn() -> Duty, current: Duty) {
    if let Some(mut changes) = pool.identity.placement.clone() {
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            if duty() != current {
                return;
            }
        }
    }
    core::future::pending::<()>().await;
}

fn placement(pool: &Pool) -> Placement {
    let current = pool.identity.placement.as_ref();
    current.map_or_default(|it| it.borrow().clone())
}

fn granted(code: ReasonCode) -> Result<(), String> {
    if code.is_error() {
        let reason = reason(code, None);
        return Err(format!("the broker refused the subscription: {reason}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::connector;

    #[test]
    fn no_local_is_refused_where_it_cannot_work() {
        for (mut settings, topic, works) in [
            (json!({"proto_ver": "v5"}), "t", true),
            (
                json!({"bridge_mode": true, "clean_start": false, "clientid": "c"}),
                "t",
                true,
            ),
            (
                json!({"bridge_mode": true, "clean_start": false}),
                "t",
                true,
            ),
            (json!({"proto_ver": "v5"}), "$share/g/t", false),
            (json!({}), "t", false),
        ] {
            settings["server"] = "h".into();
            let parameters = parse(&json!({"topic": topic, "no_local": true})).unwrap();
            let source = Subscriber::new(parameters, &connector(&settings).unwrap());
            let key = source.err().map(|error| error.key);
            assert_eq!(key.as_deref(), (!works).then_some("no_local"), "{settings}");
        }
    }
}
