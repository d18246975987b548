//! What a connection remembers for [`crate::Settings::emqx_compatibility`]. It lives with the pending packet, so an idle connection
//! holds nothing.

use wire_mqtt::{AckKind, PacketId, ReasonCode, clear_packet_id};

use super::{Clients, Connection};
use crate::key::ConnectionKey;

impl Clients {
    /// Has the acknowledgement of the current packet carry packet ID 0.
    pub(crate) fn expect_zero_id(&mut self, key: ConnectionKey) {
        if let Some(connection) = self.connections.get_mut(key) {
            connection.pending_mut().has_zero_id = true;
        }
    }

    /// Like [`Self::restore_zero_id`] for the acknowledgement of a message. The ID in a PUBREL is the broker's own.
    pub(super) fn restore_ack_id(
        &mut self,
        key: ConnectionKey,
        (kind, id): (AckKind, PacketId),
        (bytes, start): (&mut [u8], usize),
    ) {
        if id == PacketId::ZERO_SUBSTITUTE && kind != AckKind::Pubrel {
            self.restore_zero_id(key, &mut bytes[start..]);
        }
    }

    /// Writes packet ID 0 into an encoded acknowledgement if its request had that ID. No later packet is read in between.
    pub(crate) fn restore_zero_id(&mut self, key: ConnectionKey, packet: &mut [u8]) {
        if let Some(connection) = self.connections.get_mut(key)
            && let Some(pending) = &mut connection.pending
            && core::mem::take(&mut pending.has_zero_id)
        {
            clear_packet_id(packet);
        }
    }

    /// Drops the denied will of the current CONNECT. Returns false if the client must be refused instead.
    pub(crate) fn withhold_will(&mut self, key: ConnectionKey) -> bool {
        let connection = self.connections.get_mut(key);
        let Some(connection) = connection.filter(|_| self.settings.emqx_compatibility) else {
            return false;
        };
        connection.pending_mut().is_will_withheld = true;
        true
    }

    /// Whether the will of the current CONNECT has been dropped.
    pub(crate) fn is_will_withheld(&self, key: ConnectionKey) -> bool {
        self.pending(key).is_some_and(|it| it.is_will_withheld)
    }

    /// Gives the coming disconnect event the name that EMQX has for a reason code.
    pub(crate) fn set_emqx_reason_code(&mut self, key: ConnectionKey, reason: ReasonCode) {
        if let Some(name) = emqx_name(reason) {
            self.set_emqx_reason(key, name);
        }
    }

    /// Gives the coming disconnect event another reason. Diagnostics keep Skein's.
    pub(crate) fn set_emqx_reason(&mut self, key: ConnectionKey, reason: &'static str) {
        if self.settings.emqx_compatibility
            && let Some(connection) = self.connections.get_mut(key)
        {
            connection.pending_mut().emqx_reason = Some(reason);
        }
    }

    /// The reason in the disconnect event of a connection that has ended for `reason`.
    pub(crate) fn reason_in_event<'a>(&self, connection: &Connection, reason: &'a str) -> &'a str {
        if !self.settings.emqx_compatibility {
            return reason;
        }
        let listener = &self.listeners.of(connection.listener).name;
        match connection.pending.as_ref().and_then(|it| it.emqx_reason) {
            Some(own) => own,
            None if reason == "tcp_closed" && listener.starts_with("ssl:") => "ssl_closed",
            None => reason,
        }
    }
}

/// EMQX's name for the reason code of a DISCONNECT, where Skein has a more general one.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others keep their names"
)]
const fn emqx_name(reason: ReasonCode) -> Option<&'static str> {
    Some(match reason {
        ReasonCode::DisconnectWithWill => "disconnect_with_will_message",
        ReasonCode::UnspecifiedError => "unspecified_error",
        ReasonCode::ProtocolError => "protocol_error",
        ReasonCode::TopicFilterInvalid => "topic_filter_invalid",
        ReasonCode::TopicNameInvalid => "topic_name_invalid",
        ReasonCode::ReceiveMaximumExceeded => "receive_maximum_exceeded",
        ReasonCode::TopicAliasInvalid => "topic_alias_invalid",
        ReasonCode::RetainNotSupported => "retain_not_supported",
        ReasonCode::QosNotSupported => "qos_not_supported",
        ReasonCode::UseAnotherServer => "use_another_server",
        _ => return None,
    })
}
