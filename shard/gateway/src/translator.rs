//! The two traits that a protocol implements.

use core::fmt::Debug;
use core::net::IpAddr;
use std::sync::Arc;

use serde_json::{Map, Value};
use wire_message::Instant;
use wire_mqtt::{Packet, ReasonCode};

use crate::Context;

/// A protocol with its settings: immutable, and shared by all shards.
pub trait Gateway: Debug + Send + Sync {
    /// Creates the translator for a new connection or address.
    fn translator(self: Arc<Self>) -> Box<dyn Translator>;

    /// Decides what happens to a datagram from an address that has no translator.
    ///
    /// It may answer with [`Context::send`] and count; other effects are ignored. Stream protocols
    /// are never asked.
    fn route(&self, _datagram: &[u8], _context: &mut Context<'_>) -> Route {
        Route::New
    }
}

/// Where a datagram from an address without a translator goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// Nowhere: it was answered or dropped, and no state is kept.
    Done,
    /// To a new translator.
    New,
    /// To the translator that is connected with this client ID on the same listener, with
    /// [`Context::is_new_address`] set. If there is none, or its DTLS identity differs, to a new one.
    Client(String),
}

/// The protocol state of one device.
///
/// On a stream, it lives as long as the socket and has one MQTT connection; until CONNACK it
/// sends to the device only to close, because the socket may still move to another shard. On datagrams, it has
/// any number of MQTT connections, one after the other, and lives until it calls [`Context::close`]
/// or has had no accepted MQTT connection for the gateway's `idle_timeout`.
pub trait Translator: Send {
    /// Handles one datagram, or the next bytes of a stream.
    fn receive(&mut self, bytes: &[u8], context: &mut Context<'_>);

    /// Handles an MQTT 5 packet from the broker on the current MQTT connection.
    fn deliver(&mut self, packet: &Packet<'_>, context: &mut Context<'_>);

    /// Handles the verdict of [`Context::authenticate`].
    fn authenticated(&mut self, _reason: ReasonCode, _context: &mut Context<'_>) {}

    /// Handles the end of the current MQTT connection, which the broker closed or refused to open.
    /// A CONNACK or DISCONNECT with the reason, if there is one, was delivered before.
    fn disconnected(&mut self, context: &mut Context<'_>);

    /// Whether a datagram that [`Route::Client`] addresses to this client ID is from this device. Clients of several
    /// tenants can have the same ID, and only one that recognizes the datagram gets it. Not asked on streams.
    fn recognizes(&self, _datagram: &[u8], _sender: IpAddr) -> bool {
        false
    }

    /// Whether a stream should not be read until the broker has answered. Not asked on datagrams.
    fn is_congested(&self) -> bool {
        false
    }

    /// When [`Self::handle_timeout`] is due. It is read after every call.
    fn next_timeout(&self) -> Option<Instant>;

    /// Does what is due. An early or repeated call is harmless.
    fn handle_timeout(&mut self, context: &mut Context<'_>);

    /// Adds the protocol's own fields to the client's entry in the REST API.
    fn describe(&self, _fields: &mut Map<String, Value>) {}

    /// Runs `POST` or `GET /gateways/:name/clients/:clientid/<name>` and returns the response body;
    /// null gives status 204. `arguments` holds the query parameters and the members of the body.
    ///
    /// # Errors
    ///
    /// [`CommandError`].
    fn command(
        &mut self,
        _name: &str,
        _arguments: &Map<String, Value>,
        _context: &mut Context<'_>,
    ) -> Result<Value, CommandError> {
        Err(CommandError::Unknown)
    }
}

/// Why a translator refuses a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The protocol has no such command.
    #[error("the gateway has no such command")]
    Unknown,
    /// The arguments are wrong, or the command cannot run now.
    #[error("{0}")]
    Invalid(String),
}
