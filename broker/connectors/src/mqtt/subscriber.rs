//! The MQTT source: subscribes on a connection of its own, and acknowledges what is durable.

use core::convert::Infallible;
use core::pin::pin;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire_message::{FilterTarget, Qos, TopicFilter, TopicRef};
use wire_mqtt::{
    FilterRequest, PacketId, ReasonCode, RetainHandling, SubscribeProperties, Version,
};

use super::link::{Incoming, Link, reason};
use super::{Mqtt, Pool};
use crate::contract::{Inlet, Settings, Source};
use crate::limits::MQTT_PENDING_BYTES_MAX;
use crate::{Error, SourceMessage};

/// About the memory that the columns of a message take.
const COLUMN_BYTES: usize = 1024;

/// The subscription on the remote broker.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SubscriberParameters {
    /// Topic filter. In a cluster, use `$share/<group>/<filter>`, since every node subscribes.
    topic: String,
    /// Maximum QoS: 0, 1 or 2.
    #[serde(default = "qos")]
    qos: u8,
}

const fn qos() -> u8 {
    1
}

impl Settings for SubscriberParameters {
    const EXAMPLE: &'static str = r#"{"topic": "commands/#"}"#;
}

pub(crate) struct Subscriber {
    topic: String,
    /// `topic` without a `$share` prefix.
    filter: TopicFilter,
    qos: Qos,
    server: String,
}

/// What has arrived and is not yet acknowledged.
#[derive(Default)]
struct Pending {
    messages: Vec<SourceMessage>,
    packet_ids: Vec<PacketId>,
    bytes: usize,
}

#[async_trait]
impl Source for Subscriber {
    type Connector = Mqtt;
    type Parameters = SubscriberParameters;

    fn new(parameters: SubscriberParameters, connector: &Mqtt) -> Result<Self, Error> {
        let target = FilterTarget::parse(&parameters.topic);
        let qos = Qos::from_bits(parameters.qos);
        Ok(Self {
            filter: target
                .map_err(|it| Error::new("topic", it))?
                .filter()
                .to_owned(),
            qos: qos.ok_or_else(|| Error::new("qos", "must be 0, 1 or 2"))?,
            topic: parameters.topic,
            server: connector.settings.server.clone(),
        })
    }

    async fn run(&self, mqtt: &Mqtt, pool: &Pool, inlet: &dyn Inlet) -> Result<Infallible, String> {
        let node = (!mqtt.settings.clean_start).then_some(pool.node.as_str());
        let mut link = mqtt.open(inlet.name(), node).await?;
        let is_v5 = mqtt.version() == Version::V5;
        let request = FilterRequest {
            filter: &self.topic,
            qos: self.qos,
            no_local: false,
            retain_as_published: is_v5,
            // A resumed session has received the retained messages before.
            retain_handling: if is_v5 {
                RetainHandling::IfNew
            } else {
                RetainHandling::Always
            },
        };
        let properties = SubscribeProperties::default();
        let sent =
            link.write(|client, now, out| client.subscribe(&[request], properties, now, out));
        sent.map_err(|error| error.to_string())?;
        let (mut pending, mut state) = (Pending::default(), Ok(()));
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
    /// Takes one turn of `link`. Cancel-safe.
    async fn receive(
        &self,
        link: &mut Link,
        pending: &mut Pending,
        inlet: &dyn Inlet,
    ) -> Result<(), String> {
        let mut result = link.turn().await;
        for incoming in link.incoming.drain(..) {
            match incoming {
                Incoming::Subscribed(code) if code.is_error() => {
                    let reason = reason(code, None);
                    result = Err(format!("the broker refused the subscription: {reason}"));
                }
                Incoming::Subscribed(_) => inlet.ready(),
                Incoming::Message(id, mut message) => {
                    let topic = message.columns["topic"].as_str().unwrap_or_default();
                    pending.bytes += COLUMN_BYTES + topic.len() + message.payload.len();
                    pending.packet_ids.extend(id);
                    // A resumed session may still have the subscription of former settings.
                    if TopicRef::new(topic).is_ok_and(|it| self.filter.as_ref().matches(it)) {
                        let server = self.server.as_str().into();
                        message.columns.insert("server".to_owned(), server);
                        pending.messages.push(message);
                    }
                }
                Incoming::Published(..) => {}
            }
        }
        result
    }
}
