//! The `LwM2M` 1.0 and 1.1 gateway: JSON commands from MQTT become requests to devices.
//!
//! `device` has the registration, Send and bootstrap interfaces. `command` parses commands,
//! `exchanges` runs them, and `reports` publishes what comes of them.

mod command;
mod device;
mod exchanges;
mod limits;
mod registration;
mod reports;
mod session;

use core::time::Duration;
use std::sync::Arc;

pub use wire_coap::lwm2m::Objects;
use wire_message::Qos;

use crate::coap::reply;
use crate::{AddressValidation, Context, Gateway, Route, Translator};

/// The settings of the `LwM2M` gateway.
#[derive(Clone, Debug)]
pub struct Lwm2m {
    /// The data types of resources.
    pub objects: Objects,
    /// The shortest lifetime that a device may register with.
    pub lifetime_min: Duration,
    /// The longest lifetime that a device may register with.
    pub lifetime_max: Duration,
    /// How long a device in queue mode is reachable after its last datagram.
    pub queue_window: Duration,
    /// Observe every object instance that a device registers.
    pub auto_observe: bool,
    /// Also publish updates that have no object list.
    pub publish_every_update: bool,
    /// Refuse an endpoint name that differs from the device's DTLS identity, if it has one.
    pub bind_endpoint_name: bool,
    /// The largest block in which a body is sent to a device.
    pub block_size_max: usize,
    /// The filter for commands.
    pub command: Topic,
    /// Where responses to commands go.
    pub response: Topic,
    /// Where notifications and Send go.
    pub notify: Topic,
    /// Where registrations and bootstrap requests go.
    pub register: Topic,
    /// Where updates go.
    pub update: Topic,
    /// `None` refuses bootstrap requests.
    pub bootstrap: Option<Bootstrap>,
    /// Which clients must prove their address.
    pub validation: AddressValidation,
}

/// A topic below the mount point, in which `${endpoint_name}` is replaced.
#[derive(Clone, Debug)]
pub struct Topic {
    /// The topic name or filter.
    pub topic: String,
    /// The QoS.
    pub qos: Qos,
}

/// Who provisions a device that asks to be bootstrapped.
#[derive(Clone, Debug)]
pub enum Bootstrap {
    /// An application, by commands.
    Commands,
    /// The gateway, with one server account without security.
    Server {
        /// The server's `coap://` URI.
        uri: String,
        /// The registration lifetime.
        lifetime_s: u64,
    },
}

impl Gateway for Lwm2m {
    fn translator(self: Arc<Self>) -> Box<dyn Translator> {
        Box::new(device::Device::new(self))
    }

    fn route(&self, datagram: &[u8], context: &mut Context<'_>) -> Route {
        let Some(request) = reply::first_request(datagram, context) else {
            return Route::Done;
        };
        match request.path().as_deref() {
            Some(["rd", location]) => {
                registration::endpoint_of(location).map_or(Route::New, Route::Client)
            }
            _ => Route::New,
        }
    }
}

impl Topic {
    /// The topic of one device.
    #[must_use]
    pub fn of(&self, endpoint_name: &str) -> String {
        self.topic.replace("${endpoint_name}", endpoint_name)
    }
}
