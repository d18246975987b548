//! The MQTT action.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use shard_rules::{Output, Republish, RepublishSettings, Republished};
use utoipa::ToSchema;
use wire_message::Qos;
use wire_mqtt::{ReasonCode, VARINT_MAX, Version, varint_size};

use super::link::reason;
use super::requests::Request;
use super::{Mqtt, Pool};
use crate::contract::{Action, Batching, Failure, Settings};
use crate::plan::republish;
use crate::setting::Templated;
use crate::skeleton::is_constant;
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
    /// Other MQTT 5.0 properties, such as `Content-Type`. Values are templates. Default: those of
    /// the original message.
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
    has_constant_topic: bool,
    pool_size: usize,
}

pub(crate) struct Message {
    pub(super) key: u64,
    /// An MQTT 5.0 PUBLISH of QoS 0 without an expiry interval.
    pub(super) packet: Vec<u8>,
    pub(super) qos: Qos,
    pub(super) expiry_interval_s: Option<u32>,
}

#[async_trait]
impl Action for Publisher {
    type Connector = Mqtt;
    type Parameters = PublisherParameters;
    type Item = Message;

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
            republish: republish(settings, &parameters.mqtt_properties)?.forwarding(),
            has_constant_topic: is_constant(&parameters.topic),
            has_properties: connector.version().is_none_or(|it| it == Version::V5),
            pool_size: connector.settings.pool_size.into(),
        })
    }

    fn batching(&self) -> Batching {
        Batching::new(256, self.pool_size)
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Message, String> {
        let mut message = self.republish.render(output).map_err(|it| it.to_string())?;
        if !self.has_properties {
            (message.properties, message.expiry_interval_s) = (&[], None);
        }
        Ok(Message {
            key: entry.key,
            packet: encode(&message).ok_or("the message is too large for MQTT")?,
            qos: message.qos,
            expiry_interval_s: message.expiry_interval_s,
        })
    }

    async fn send(&self, pool: &Pool, messages: &[Message]) -> Result<(), Failure> {
        self.send_within(pool, messages, Duration::MAX).await
    }

    /// The limit applies to the time without progress, since a repeated upload would be no faster.
    async fn send_within(
        &self,
        pool: &Pool,
        messages: &[Message],
        limit: Duration,
    ) -> Result<(), Failure> {
        let no_local = pool.no_local_session().await;
        let no_local = no_local.map_err(Failure::Unavailable)?;
        let connections = pool.publishers();
        let mut answers = Vec::with_capacity(messages.len());
        for message in messages {
            // One client's messages share a connection, which keeps them in order also at QoS 0.
            let index = usize::try_from(message.key % connections as u64);
            let session = match &no_local {
                Some(session) => Ok(Arc::clone(session)),
                None => pool.publisher(index.unwrap_or_default()).await,
            };
            let session = session.map_err(Failure::Unavailable)?;
            let write = session.write(Request::Publish(message));
            let answer = session.within(limit, write).await;
            answers.push((session, answer));
        }
        for run in answers.chunk_by(|one, other| Arc::ptr_eq(&one.0, &other.0)) {
            run[0].0.flush();
        }
        let mut results = Vec::with_capacity(answers.len());
        for (session, answer) in answers {
            let code = session.within(limit, session.answer(answer)).await;
            results.push(code.and_then(|code| self.classify(code)));
        }
        Err(Failure::Each(results))
    }
}

/// The packet for `message`, whose properties are encoded already.
fn encode(message: &Republished<'_>) -> Option<Vec<u8>> {
    fn push_varint(packet: &mut Vec<u8>, value: usize) -> Option<()> {
        let mut value = u32::try_from(value).ok().filter(|&it| it <= VARINT_MAX)?;
        while value > 0x7f {
            packet.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        packet.push(value.to_le_bytes()[0]);
        Some(())
    }
    let (topic, properties) = (message.topic.as_str().as_bytes(), message.properties);
    let prefix = varint_size(properties.len().try_into().ok()?) as usize;
    let length = 2 + topic.len() + prefix + properties.len() + message.payload.len();
    let mut packet = Vec::with_capacity(5 + length);
    packet.push(0x30 | u8::from(message.retain));
    push_varint(&mut packet, length)?;
    packet.extend(u16::try_from(topic.len()).ok()?.to_be_bytes());
    packet.extend(topic);
    push_varint(&mut packet, properties.len())?;
    packet.extend(properties);
    packet.extend(message.payload);
    Some(packet)
}

impl Publisher {
    fn classify(&self, code: ReasonCode) -> Result<(), Failure> {
        let message = || format!("the broker refused the message: {}", reason(code, None));
        let is_permanent = matches!(
            code,
            ReasonCode::PacketTooLarge
                | ReasonCode::PayloadFormatInvalid
                | ReasonCode::TopicNameInvalid
        );
        // A missing permission is the message's fault only if the topic is rendered from the message.
        let is_forbidden = code == ReasonCode::NotAuthorized && !self.has_constant_topic;
        // A PUBCOMP with this code follows a PUBREC, so the broker has the message.
        if !code.is_error() || code == ReasonCode::PacketIdentifierNotFound {
            Ok(())
        } else if is_permanent || is_forbidden {
            Err(Failure::Rejected(message()))
        } else {
            Err(Failure::Retry(message()))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use wire_mqtt::{Publish, Side};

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

    #[test]
    fn only_refusals_that_a_message_causes_reject_it() {
        for (topic, code, is_rejected) in [
            ("up", ReasonCode::PacketTooLarge, true),
            ("up", ReasonCode::QuotaExceeded, false),
            ("up", ReasonCode::NotAuthorized, false),
            ("up/${t}", ReasonCode::NotAuthorized, true),
        ] {
            let publisher: Publisher =
                action(&json!({"server": "h"}), &json!({"topic": topic})).unwrap();
            let failure = publisher.classify(code).unwrap_err();
            assert_eq!(
                matches!(failure, Failure::Rejected(_)),
                is_rejected,
                "{code:?}"
            );
        }
    }
}
