//! The MQTT action, and the task that publishes on one connection of the pool.

use core::convert::Infallible;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use shard_rules::{Output, Republish, RepublishSettings, Republished};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use utoipa::ToSchema;
use wire_client::VerbError;
use wire_message::Qos;
use wire_mqtt::{Publish, ReasonCode, Side, VARINT_MAX, Version};

use super::link::{Incoming, Link, reason};
use super::{Mqtt, Pool};
use crate::contract::{Action, Batching, Failure, Settings};
use crate::plan::republish;
use crate::setting::Templated;
use crate::{Entry, Error};

/// The message that is published on the remote broker.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PublisherParameters {
    /// Topic.
    topic: Templated,
    /// QoS: 0, 1, 2 or a template. With 0, messages are lost when the connection is.
    #[serde(default = "qos")]
    qos: Templated,
    /// RETAIN flag: a boolean or a template.
    #[serde(default = "retain")]
    retain: Templated,
    /// Payload. Default: the rule's output as JSON.
    payload: Option<Templated>,
    /// User properties (MQTT 5.0). Default: those of the original message.
    user_properties: Option<Templated>,
    /// Other MQTT 5.0 properties, such as `Content-Type`. Values are templates.
    #[serde(default)]
    mqtt_properties: BTreeMap<String, Templated>,
}

fn qos() -> Templated {
    Templated::literal("1")
}

fn retain() -> Templated {
    Templated::literal("false")
}

impl Settings for PublisherParameters {
    const EXAMPLE: &'static str = r#"{"topic": "edge/${topic}"}"#;
}

pub(crate) struct Publisher {
    republish: Republish,
    has_properties: bool,
    pool_size: usize,
}

pub(crate) struct Message {
    key: u64,
    /// An MQTT 5.0 PUBLISH of QoS 0 without an expiry interval.
    packet: Vec<u8>,
    qos: Qos,
    expiry_interval_s: Option<u32>,
}

#[async_trait]
impl Action for Publisher {
    type Connector = Mqtt;
    type Parameters = PublisherParameters;
    type Item = Arc<Message>;

    fn new(parameters: PublisherParameters, connector: &Mqtt) -> Result<Self, Error> {
        let payload = parameters.payload.map(|it| it.source());
        let user = parameters.user_properties.map(|it| it.source());
        let settings = RepublishSettings {
            topic: &parameters.topic.source(),
            qos: &parameters.qos.source(),
            retain: &parameters.retain.source(),
            payload: payload.as_deref().unwrap_or_default(),
            user_properties: user.as_deref().unwrap_or("${pub_props.'User-Property'}"),
            mqtt_properties: &[],
        };
        Ok(Self {
            republish: republish(settings, &parameters.mqtt_properties)?,
            has_properties: connector.version() == Version::V5,
            pool_size: connector.settings.pool_size.into(),
        })
    }

    fn batching(&self) -> Batching {
        Batching::new(256, self.pool_size)
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Arc<Message>, String> {
        let mut message = self.republish.render(output).map_err(|it| it.to_string())?;
        if !self.has_properties {
            (message.properties, message.expiry_interval_s) = (&[], None);
        }
        Ok(Arc::new(Message {
            key: entry.key,
            packet: encode(&message).ok_or("the message is too large for MQTT")?,
            qos: message.qos,
            expiry_interval_s: message.expiry_interval_s,
        }))
    }

    async fn send(&self, pool: &Pool, messages: &[Arc<Message>]) -> Result<(), Failure> {
        let mut answers = Vec::with_capacity(messages.len());
        for message in messages {
            // One client's messages share a connection, which keeps them in order also at QoS 0.
            let index = usize::try_from(message.key % pool.senders.len() as u64);
            let sender = &pool.senders[index.unwrap_or_default()];
            let (reply, answer) = oneshot::channel();
            _ = sender.queue.send((Arc::clone(message), reply)).await;
            answers.push((sender, answer));
        }
        let mut results = Vec::with_capacity(answers.len());
        for (sender, answer) in answers {
            let lost = || {
                sender
                    .check()
                    .err()
                    .unwrap_or_else(|| "connection lost".to_owned())
            };
            results.push(answer.await.unwrap_or_else(|_| Err(Failure::Retry(lost()))));
        }
        Err(Failure::Each(results))
    }
}

/// The packet for `message`, whose properties are encoded already.
fn encode(message: &Republished<'_>) -> Option<Vec<u8>> {
    fn varint(value: usize) -> Option<Vec<u8>> {
        let mut value = u32::try_from(value).ok().filter(|&it| it <= VARINT_MAX)?;
        let mut bytes = Vec::new();
        while value > 0x7f {
            bytes.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        bytes.push(value.to_le_bytes()[0]);
        Some(bytes)
    }
    let topic = message.topic.as_str().as_bytes();
    let body: [&[u8]; 5] = [
        &u16::try_from(topic.len()).ok()?.to_be_bytes(),
        topic,
        &varint(message.properties.len())?,
        message.properties,
        message.payload,
    ];
    let mut packet = vec![0x30 | u8::from(message.retain)];
    packet.extend(varint(body.iter().map(|part| part.len()).sum())?);
    for part in body {
        packet.extend_from_slice(part);
    }
    Some(packet)
}

type Reply = oneshot::Sender<Result<(), Failure>>;

/// One connection of the pool. Dropping it closes the connection.
pub(super) struct Sender {
    queue: mpsc::Sender<(Arc<Message>, Reply)>,
    ended: Arc<OnceLock<String>>,
    _task: JoinSet<()>,
}

impl Sender {
    pub(super) fn spawn(mut link: Link) -> Self {
        let (queue, mut requests) = mpsc::channel(256);
        let (ended, mut task) = (Arc::new(OnceLock::new()), JoinSet::new());
        let end = Arc::clone(&ended);
        task.spawn(async move {
            // The reason is set before the replies are dropped.
            let mut unconfirmed = BTreeMap::new();
            let Err(reason) = publish_all(&mut link, &mut requests, &mut unconfirmed).await;
            _ = end.set(reason);
        });
        Self {
            queue,
            ended,
            _task: task,
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.ended.get().cloned().map_or(Ok(()), Err)
    }
}

async fn publish_all(
    link: &mut Link,
    requests: &mut mpsc::Receiver<(Arc<Message>, Reply)>,
    unconfirmed: &mut BTreeMap<wire_mqtt::PacketId, Reply>,
) -> Result<Infallible, String> {
    let mut next: Option<(Arc<Message>, Reply)> = None;
    loop {
        while link.has_room()
            && let Some((message, reply)) = next.take().or_else(|| requests.try_recv().ok())
        {
            if reply.is_closed() {
                continue;
            }
            let publish = Publish::decode(&message.packet, Version::V5, Side::Server);
            let mut publish = match publish {
                Ok(publish) => publish,
                Err(error) => {
                    _ = reply.send(Err(Failure::Rejected(error.to_string())));
                    continue;
                }
            };
            publish.qos = message.qos;
            publish.properties.expiry_interval_s = message.expiry_interval_s;
            match link.write(|client, now, out| client.publish(&publish, now, out)) {
                Ok(Some(id)) => _ = unconfirmed.insert(id, reply),
                Ok(None) => _ = reply.send(Ok(())),
                Err(VerbError::WindowFull) => {
                    next = Some((message, reply));
                    break;
                }
                Err(error) => _ = reply.send(Err(Failure::Rejected(error.to_string()))),
            }
        }
        let takes_more = next.is_none() && link.has_room();
        let turn = tokio::select! {
            turn = link.turn() => turn,
            Some(request) = requests.recv(), if takes_more => {
                next = Some(request);
                Ok(())
            }
        };
        for incoming in link.incoming.drain(..) {
            if let Incoming::Published(id, code) = incoming
                && let Some(reply) = unconfirmed.remove(&id)
            {
                _ = reply.send(classify(code));
            }
        }
        turn?;
    }
}

fn classify(code: ReasonCode) -> Result<(), Failure> {
    let message = || format!("the broker refused the message: {}", reason(code, None));
    let is_permanent = matches!(
        code,
        ReasonCode::NotAuthorized | ReasonCode::TopicNameInvalid | ReasonCode::PayloadFormatInvalid
    );
    // A PUBCOMP with this code follows a PUBREC, so the broker has the message.
    if !code.is_error() || code == ReasonCode::PacketIdentifierNotFound {
        Ok(())
    } else if is_permanent {
        Err(Failure::Rejected(message()))
    } else {
        Err(Failure::Retry(message()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::{action, render};

    #[test]
    fn a_message_is_rendered_with_its_properties() {
        let parameters = json!({
            "topic": "up/${t}", "retain": true, "payload": "${p}",
            "mqtt_properties": {"Content-Type": "text/plain"},
        });
        let settings = json!({"server": "h", "proto_ver": "v5"});
        let publisher: Publisher = action(&settings, &parameters).unwrap();
        let payload = "x".repeat(20_000);
        let message = render(&publisher, &json!({"t": "a", "p": payload})).unwrap();
        let publish = Publish::decode(&message.packet, Version::V5, Side::Server).unwrap();
        assert_eq!(publish.topic.unwrap().as_str(), "up/a");
        assert_eq!(publish.properties.content_type, Some("text/plain"));
        assert_eq!(
            (publish.payload, publish.retain),
            (payload.as_bytes(), true)
        );
        assert_eq!(message.qos, Qos::AtLeastOnce);
        assert!(render(&publisher, &json!({"t": "#"})).is_err());
    }
}
