//! Detects changes to the access control configuration.

use broker_config::{Config, Listener};

use super::acl::mountpoints;

/// Whether [`super::load`] gives the same result for both configurations, provided that their files are unchanged.
pub(crate) fn is_equivalent(one: &Config, other: &Config) -> bool {
    // Only listeners without authentication or with a zone affect the policy.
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
        && one.tenants.attribute == other.tenants.attribute
        && one.tenants.isolate == other.tenants.isolate
        && one.zones == other.zones
        && listeners(one) == listeners(other)
        && mountpoints(one) == mountpoints(other)
}
