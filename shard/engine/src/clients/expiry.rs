//! When an offline session expires.

use shard_session::SessionExpiry;
use store_model::ExpirySource;
use wire_message::Instant;
use wire_mqtt::Version;

use super::{Clients, Session};
use crate::key::ConnectionKey;
use crate::metrics::Discard;
use crate::settings::Zone;

impl Clients {
    /// Who chooses the expiry interval of a connection's session.
    pub(crate) fn expiry_source(&self, key: ConnectionKey) -> ExpirySource {
        match self.connections.get(key) {
            Some(it) if it.version != Version::V5 => ExpirySource::Mqtt3,
            Some(it) if self.listeners.of(it.listener).is_gateway() => ExpirySource::Gateway,
            Some(_) | None => ExpirySource::Client,
        }
    }

    /// The interval in force for a session.
    pub(crate) fn expiry_of(&self, session: &Session) -> SessionExpiry {
        self.expiry_in_force(session.expiry, session.expiry_source, session.zone)
    }

    /// Extends the interval of a persistent MQTT 3 or MQTT-SN session to its setting. A session never gets less than its
    /// CONNECT was granted, so lowering the setting deletes nothing that was promised.
    pub(crate) fn expiry_in_force(
        &self,
        granted: SessionExpiry,
        source: ExpirySource,
        zone: Zone,
    ) -> SessionExpiry {
        if !granted.outlives_connection() {
            return granted;
        }
        let limits = &self.settings.zone(zone).connect;
        let setting_s = match source {
            ExpirySource::Client | ExpirySource::Import => return granted,
            // A gateway connects as an MQTT 5 client, so their limit applies.
            ExpirySource::Gateway => limits
                .session_expiry_max_s
                .min(self.settings.gateway_session_expiry_s),
            ExpirySource::Mqtt3 => limits.session_expiry_default_s,
        };
        SessionExpiry::of(granted.interval_s().max(setting_s))
    }

    /// When an offline session ends, and when its will is due.
    pub(crate) fn deadlines_of(&self, session: &Session) -> (Option<Instant>, Option<Instant>) {
        let end = self.expiry_of(session).ends_at(session.detached_at);
        (
            end,
            session.will().map(|it| it.due(session.detached_at, end)),
        )
    }
}

/// Why the messages of an expired session are discarded.
pub(crate) const fn expiry_reason(source: ExpirySource) -> Discard {
    match source {
        ExpirySource::Client | ExpirySource::Import => Discard::SessionExpired,
        ExpirySource::Gateway | ExpirySource::Mqtt3 => Discard::SessionTimeout,
    }
}
