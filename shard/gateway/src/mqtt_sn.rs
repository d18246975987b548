//! The MQTT-SN 1.2 gateway.
//!
//! `client` follows the states of a device, `uplink` has its requests, `downlink` the deliveries to
//! it, and `topics` the topic ids. A sleeping device keeps its MQTT connection.

mod client;
mod downlink;
mod limits;
mod topics;
mod uplink;
mod will;

use std::sync::Arc;

use wire_mqtt_sn::{Packet, Qos};

pub use topics::Predefined;

use crate::{AddressValidation, Context, Counter, Gateway, Route, Translator};

/// The protocol ID in a CONNECT of version 1.2.
const PROTOCOL_ID: u8 = 1;

/// The settings of the MQTT-SN gateway.
#[derive(Clone, Debug, Default)]
pub struct MqttSn {
    /// The id in GWINFO.
    pub gateway_id: u8,
    /// Accept QoS -1.
    pub enable_qos3: bool,
    /// Register topic ids again after a client has resumed its session.
    pub subs_resume: bool,
    /// Topics whose ids are known in advance.
    pub predefined: Predefined,
    /// How long a session that is not clean outlives its connection.
    pub session_expiry_interval_s: u32,
    /// Which clients must prove their address.
    pub validation: AddressValidation,
}

impl Gateway for MqttSn {
    fn translator(self: Arc<Self>) -> Box<dyn Translator> {
        Box::new(client::Client::new(self))
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the others need no state")]
    fn route(&self, datagram: &[u8], context: &mut Context<'_>) -> Route {
        let Ok(packet) = Packet::decode(datagram) else {
            context.count(Counter::Malformed);
            return Route::Done;
        };
        match packet {
            Packet::Connect {
                clean_session: false,
                has_will: false,
                protocol_id: PROTOCOL_ID,
                client_id,
                ..
            }
            | Packet::Pingreq(client_id)
                if !client_id.is_empty() =>
            {
                Route::Client(client_id.to_owned())
            }
            Packet::Connect { .. } => Route::New,
            Packet::Publish(publish) if publish.qos == Qos::Connectionless && self.enable_qos3 => {
                Route::New
            }
            other => {
                self.answer_unconnected(other, context);
                Route::Done
            }
        }
    }
}

impl MqttSn {
    /// Responds to a client without a connection. Only requests get a response, so that two
    /// gateways cannot answer each other forever.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are not requests"
    )]
    fn answer_unconnected(&self, packet: Packet<'_>, context: &mut Context<'_>) {
        match packet {
            Packet::SearchGateway { .. } => {
                let gateway_id = self.gateway_id;
                send(
                    Packet::GatewayInfo {
                        gateway_id,
                        address: &[],
                    },
                    context,
                );
            }
            Packet::Publish(publish) if publish.qos == Qos::Connectionless => {
                context.count(Counter::MessagesDropped);
            }
            Packet::Publish(_)
            | Packet::Pubrel(_)
            | Packet::Register { .. }
            | Packet::Subscribe { .. }
            | Packet::Unsubscribe { .. }
            | Packet::Pingreq(_)
            | Packet::WillTopicUpdate(_)
            | Packet::WillMessageUpdate(_) => send(Packet::Disconnect(None), context),
            _ => {}
        }
    }
}

fn send(packet: Packet<'_>, context: &mut Context<'_>) {
    context.send_with(|buffer| packet.encode(buffer).unwrap_or_default());
}

const fn mqtt_qos(qos: Qos) -> wire_message::Qos {
    match qos {
        Qos::AtMostOnce | Qos::Connectionless => wire_message::Qos::AtMostOnce,
        Qos::AtLeastOnce => wire_message::Qos::AtLeastOnce,
        Qos::ExactlyOnce => wire_message::Qos::ExactlyOnce,
    }
}
