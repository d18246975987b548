//! The MQTT source: subscribes, and acknowledges what is durable.
//!
//! It has a connection of its own, unless `no_local` or an exact client ID makes it share the
//! actions' first one.

use core::convert::Infallible;
use core::pin::pin;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;
use wire_client::VerbError;
use wire_message::{FilterTarget, Qos, TopicFilter};
use wire_mqtt::{
    FilterRequest, PacketId, ReasonCode, RetainHandling, SubscribeProperties, Version,
};

use super::link::{Incoming, Link, is_match, reason, size};
use super::session::{Request, Session};
use super::{Mqtt, Pool};
use crate::contract::{Failure, Inlet, Settings, Source};
use crate::limits::MQTT_PENDING_BYTES_MAX;
use crate::setting::parse;
use crate::{Error, SourceMessage};

/// The subscription on the remote broker.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SubscriberParameters {
    /// Topic filter. In a cluster, use `$share/<group>/<filter>`, since every node subscribes.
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
    /// The only node of a cluster that subscribes. Default: every node.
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
    node: Option<String>,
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
}

/// What has arrived and is not yet acknowledged.
#[derive(Default)]
struct PendingMessages {
    messages: Vec<SourceMessage>,
    packet_ids: Vec<PacketId>,
    bytes: usize,
}

#[async_trait]
impl Source for Subscriber {
    type Connector = Mqtt;
    type Parameters = SubscriberParameters;

    fn new(parameters: SubscriberParameters, connector: &Mqtt) -> Result<Self, Error> {
        let (subscription, settings) = (Subscription::new(parameters)?, &connector.settings);
        if !subscription.retained && connector.version() != Version::V5 {
            let why = "`false` needs a connector with `proto_ver = v5`";
            return Err(Error::new("retained", why));
        }
        if subscription.no_local {
            if connector.version() != Version::V5 && !settings.bridge_mode {
                let why = "needs a connector with `proto_ver = v5` or `bridge_mode`";
                return Err(Error::new("no_local", why));
            }
            if !settings.clean_start && !connector.has_exact_ids() {
                let why = "needs a connector with `clean_start`, `clientid` or `static_clientids`";
                return Err(Error::new("no_local", why));
            }
        }
        Ok(Self {
            subscription,
            server: settings.server.clone(),
        })
    }

    async fn run(&self, mqtt: &Mqtt, pool: &Pool, inlet: &dyn Inlet) -> Result<Infallible, String> {
        let node = self.subscription.node.as_ref();
        if node.is_some_and(|node| *node != pool.identity.node) {
            inlet.ready();
            return core::future::pending().await;
        }
        if self.subscription.no_local || mqtt.has_exact_ids() {
            let session = pool.first();
            return tokio::select! {
                result = self.run_shared(session, inlet) => result,
                reason = session.ended() => Err(reason),
            };
        }
        let node = (!mqtt.settings.clean_start).then_some(pool.identity.node.as_str());
        let client_id = mqtt.client_id(inlet.name(), node);
        let mut link = mqtt
            .open(&mqtt.connect_packet(&client_id, node.is_none()))
            .await?;
        let sent = self.subscription.send(&mut link);
        sent.map_err(|error| error.to_string())?;
        let (mut pending, mut state) = (PendingMessages::default(), Ok(()));
        loop {
            if pending.bytes == 0 {
                state?;
                state = self.receive(&mut link, &mut pending, inlet).await;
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
            for id in batch.packet_ids {
                // This fails only if the connection is lost.
                _ = link.write(|client, now, out| {
                    client.acknowledge(id, ReasonCode::Success, now, out)
                });
            }
        }
    }
}

impl Subscriber {
    async fn run_shared(&self, session: &Session, inlet: &dyn Inlet) -> Result<Infallible, String> {
        let subscribe = async {
            let answer = session
                .request(Request::Subscribe(self.subscription.clone()))
                .await;
            match session.answer(answer).await {
                Ok(code) => granted(code).map(|()| inlet.ready()),
                Err(Failure::Retry(reason) | Failure::Rejected(reason)) => Err(reason),
                Err(Failure::Each(_) | Failure::Throttled(..) | Failure::Unavailable(_)) => {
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
                    Ok(()) => inlet.ready(),
                    Err(reason) => result = Err(reason),
                },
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
                false,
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
