//! Keeps EMQX's unchanged defaults out of the summary. Its dashboard saves them with every change.

use serde_json::Value;

use super::origins::value_at;
use crate::draft::Draft;
use crate::section::text;

/// The last part of a key, and its default in some version of EMQX 5.
const DEFAULTS: &str = "acceptors=16 active_n=10 active_n=100 auto_reconnect=true buffer=4KB cache_ttl=1m \
    check_origins=http://localhost:18083,http://127.0.0.1:18083 ciphers=[] cleanup_interval=1m \
    client_context_takeover=takeover client_max_window_bits=15 client_renegotiation=true connect_timeout=15s \
    connect_timeout=5s depth=10 disable_prepared_statements=false discovery_strategy=manual enable_ocsp_stapling=false \
    enable_pipelining=100 fail_if_no_peer_cert=false gc_after_handshake=false handshake_timeout=15s hibernate_after=5s \
    honor_cipher_order=true idle_timeout=7200s keepalive_check_interval=30s limit=1000 log_level=notice \
    max_count=1000000 max_inactive=10s max_memory=100MB max_rules=100 mem_level=8 middlebox_comp_mode=true \
    mqtt_piggyback=multiple name=emqxcl nolinger=false parse_unit=chunk parse_unit=frame partial_chain=false \
    pool_type=random proxy_protocol_timeout=3s refresh_http_timeout=15s refresh_interval=5m reuse_sessions=true \
    reuseaddr=true secure_renegotiate=true send_timeout_close=true server_context_takeover=takeover \
    server_max_window_bits=15 shared_subscription_initial_sticky_pick=random strategy=default use_legacy_protocol=auto \
    validate_utf8=true";

/// Removes the minor notes about dropped settings that have their default in `settings`.
pub(super) fn omit_unchanged(settings: &Value, draft: &mut Draft) {
    let is_default = |key: &str| {
        let name = key.rsplit('.').next().unwrap_or(key);
        value_at(settings, key).is_some_and(|value| {
            let written = format!("{name}={}", text(value).replace(' ', ""));
            DEFAULTS.split_whitespace().any(|it| it == written)
        })
    };
    draft
        .notes
        .retain(|note| !(note.is_minor() && is_default(&note.subject)));
}
