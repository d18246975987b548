//! Topic aliases towards clients.

use shard_session::AliasUse;
use wire_mqtt::forward::{Form, size};

use super::Clients;
use crate::key::ConnectionKey;
use crate::routing::{DeliveryOptions, Envelope};

impl Clients {
    /// Assigns a topic alias to a PUBLISH that is certain to be sent. Returns `None` if alias and
    /// topic together would exceed the Maximum Packet Size, \[v5 3.1.2-24\].
    pub(super) fn alias(
        &mut self,
        key: ConnectionKey,
        options: &DeliveryOptions<'_>,
        envelope: &Envelope<'_>,
    ) -> Option<AliasUse> {
        let connection = self.connections.get_mut(key)?;
        let (maximum, limit) = (connection.topic_alias_max, connection.packet_bytes_max);
        let form = Form {
            topic_alias: Some((maximum, true)),
            ..envelope.form(connection.version, options)
        };
        if limit < u32::MAX && size(envelope.message(), &form) > limit as usize {
            return None;
        }
        let aliases = connection.aliases.get_or_insert_default();
        aliases
            .outbound
            .assign(envelope.message().topic, maximum, self.seed)
    }
}
