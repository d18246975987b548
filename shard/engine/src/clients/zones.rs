//! The state, zone settings and listener settings of a connection or session.

use std::sync::Arc;

use wire_mqtt::ReasonCode;

use super::Clients;
use crate::access::Granted;
use crate::admission::Refused;
use crate::key::{ConnectionKey, SessionKey};
use crate::settings::{Durability, MqttSettings, Settings, Zone};

impl Clients {
    /// Replaces the settings. Existing connections keep those of [`Self::settings_at`].
    pub(crate) fn replace_settings(&mut self, settings: Arc<Settings>) {
        self.admission.set_overload(settings.overload);
        self.rules
            .set_sparkplug_aware(settings.retained.is_sparkplug_aware);
        self.generations.push(Arc::clone(&settings));
        self.settings = settings;
    }

    /// The settings that a connection was accepted with.
    pub(crate) fn settings_at(&self, key: ConnectionKey) -> &Arc<Settings> {
        if self.generations.is_uniform() {
            return &self.settings;
        }
        let connection = self.connections.get(key);
        connection.map_or(&self.settings, |it| self.generations.of(it.generation))
    }

    /// The MQTT settings of a connection's zone, as they were when it was accepted.
    pub(crate) fn mqtt_at(&self, key: ConnectionKey) -> &MqttSettings {
        if self.generations.is_uniform() {
            return &self.settings.mqtt;
        }
        self.settings_at(key).zone(self.zone_at(key))
    }

    /// The MQTT settings of a session's connection, or of its zone while it is offline.
    pub(crate) fn mqtt_of_client(&self, key: SessionKey) -> &MqttSettings {
        if self.generations.is_uniform() {
            return &self.settings.mqtt;
        }
        let connection = self.sessions.connection_of(key);
        connection.map_or_else(|| self.mqtt_of(key), |it| self.mqtt_at(it))
    }

    /// Acquires a connection slot in the client's zone and adds it to the grant.
    ///
    /// # Errors
    ///
    /// The CONNACK reason code if the zone's connection limit or connect rate is exceeded.
    pub(crate) fn permit(
        &self,
        key: ConnectionKey,
        mut granted: Granted,
    ) -> Result<Granted, ReasonCode> {
        let Some(shared_limits) = &self.mqtt_at(key).shared_limits else {
            return Ok(granted);
        };
        let permit = shared_limits
            .admit(self.now)
            .map_err(|refused| match refused {
                Refused::Rate => ReasonCode::ConnectionRateExceeded,
                Refused::Connections | Refused::Memory | Refused::Stopping => {
                    ReasonCode::QuotaExceeded
                }
            })?;
        let grant = Arc::make_mut(granted.full.get_or_insert_default());
        grant.tenant = Some(Arc::new(permit.chained(grant.tenant.take())));
        Ok(granted)
    }

    /// The zone of a connection.
    pub(crate) fn zone_at(&self, key: ConnectionKey) -> Zone {
        let connection = self.connections.get(key);
        connection.map_or(Zone::default(), |connection| connection.zone)
    }

    /// The current MQTT settings of a session's zone.
    pub(crate) fn mqtt_of(&self, key: SessionKey) -> &MqttSettings {
        let zone = self.sessions.get(key).map(|session| session.zone);
        self.settings.zone(zone.unwrap_or_default())
    }

    /// Whether sessions of a connection's listener are stored.
    pub(crate) fn is_durable_listener(&self, key: ConnectionKey) -> bool {
        let connection = self.connections.get(key);
        self.store.journal().is_on()
            && connection.is_some_and(|connection| {
                let listener = self.listeners.of(connection.listener);
                listener.durability != Durability::Memory
            })
    }

    /// Whether the connection's CONNECT was accepted.
    pub(crate) fn is_connected(&self, key: ConnectionKey) -> bool {
        let connection = self.connections.get(key);
        connection.is_some_and(|connection| connection.session.is_some())
    }
}
