//! The CoAP gateway: publish, observe and read topics below `/ps`.
//!
//! `endpoint` is CoAP's message layer, which the `LwM2M` gateway shares. `client` serves requests one
//! at a time, and `subscriptions` turns deliveries into notifications.

mod client;
mod download;
pub(crate) mod endpoint;
mod identity;
pub(crate) mod limits;
pub(crate) mod reply;
mod request;
mod subscriptions;
mod upload;

use core::time::Duration;
use std::sync::Arc;

use wire_coap::{Code, Message};
use wire_message::Qos;

use crate::{AddressValidation, Context, Gateway, Route, Translator};

/// The settings of the CoAP gateway.
#[derive(Clone, Debug)]
pub struct Coap {
    /// Serve only clients that have opened a connection.
    pub connection_required: bool,
    /// A connection ends after 1.5 times this long without a datagram.
    pub heartbeat: Duration,
    /// Whether notifications are confirmable; `None`: those of QoS 1 and 2 are.
    pub confirm_notifications: Option<bool>,
    /// The QoS of a subscription without `qos=`; `None`: 1 for CON and 0 for NON.
    pub subscribe_qos: Option<Qos>,
    /// The QoS of a publish without `qos=`; `None`: 1 for CON and 0 for NON.
    pub publish_qos: Option<Qos>,
    /// The largest block that the gateway sends.
    pub block_size_max: usize,
    /// The largest body in either direction; less than 16 MiB.
    pub body_size_max: usize,
    /// Which clients must prove their address.
    pub validation: AddressValidation,
}

impl Gateway for Coap {
    fn translator(self: Arc<Self>) -> Box<dyn Translator> {
        Box::new(client::Client::new(self))
    }

    fn route(&self, datagram: &[u8], context: &mut Context<'_>) -> Route {
        let Some(request) = reply::first_request(datagram, context) else {
            return Route::Done;
        };
        // Opening a connection takes credentials, whatever token the request has.
        let opens = request.code == Code::POST
            && request.path().as_deref() == Some(&["mqtt", "connection"]);
        match connection_of(&request).filter(|_| !opens) {
            Some((client_id, _)) => Route::Client(client_id.to_owned()),
            None => Route::New,
        }
    }
}

/// The client id and the token by which a request names its connection.
fn connection_of(request: &Message) -> Option<(&str, &str)> {
    request.query("clientid").zip(request.query("token"))
}
