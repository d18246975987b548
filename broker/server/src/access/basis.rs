//! What of a configuration decides about clients.

use broker_config::{Config, Listener};

/// Whether [`super::load`] makes the same of two configurations, as long as the files that they name are the same.
pub(crate) fn agree(one: &Config, other: &Config) -> bool {
    // Only those that want no proof and those of a zone have a say in it.
    let listener = |it: &Listener| {
        let is_open = it.config.enable && !it.config.enable_authn;
        let zone = &it.config.zone;
        (is_open || !zone.is_empty()).then(|| (it.to_string(), is_open, zone.clone()))
    };
    let listeners = |config: &Config| {
        let all = config.listeners.0.iter();
        all.filter_map(listener).collect::<Vec<_>>()
    };
    one.authenticators().eq(other.authenticators())
        && one
            .listeners_with_own_chain()
            .eq(other.listeners_with_own_chain())
        && one.authentication_settings == other.authentication_settings
        && one.authorization == other.authorization
        && one.banned == other.banned
        && one.mqtt.client_attrs_init == other.mqtt.client_attrs_init
        && one.tenants == other.tenants
        && one.zones == other.zones
        && listeners(one) == listeners(other)
}
