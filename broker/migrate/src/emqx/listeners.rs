//! EMQX's listeners and gateways.

use core::net::SocketAddr;

use serde_json::{Value, json};

use super::load::Paths;
use super::tls::{self, Psk};
use crate::draft::Draft;
use crate::section::{Section, flag, text, words};
use crate::table::Action::{Differs, Drop, Keep, KeepAs, Lose, Off, Try, TryMove};
use crate::table::{MISSING, Row, TUNING, apply, refuse_rest, unchanged, unlimited};

/// The kinds of MQTT listeners, with the port of each. All but the last have an implied listener `default`.
const KINDS: [(&str, u16); 5] = [
    ("tcp", 1883),
    ("ssl", 8883),
    ("ws", 8083),
    ("wss", 8084),
    ("quic", 14567),
];

const GATEWAYS: [&str; 4] = ["coap", "lwm2m", "mqttsn", "stomp"];
const CERTIFICATE_NAMES: [&str; 2] = ["peer_cert_as_username", "peer_cert_as_clientid"];
const DELETED: &str = "marked_for_deletion";

#[rustfmt::skip]
const LISTENER: &[Row] = &[
    ("enable enable_authn mountpoint zone proxy_protocol", Keep),
    // Not a key of EMQX: the operator adds it where an error asks for it.
    ("trusted_proxies", Keep),
    ("bind", KeepAs(address)),
    ("access_rules", KeepAs(access_rules)),
    ("max_connections", KeepAs(unlimited)),
    ("max_conn_rate messages_rate bytes_rate", KeepAs(rate)),
    ("max_conn_burst messages_burst bytes_burst", Drop("without it, the rate alone applies")),
    ("tcp_options.backlog tcp_options.nodelay tcp_options.sndbuf tcp_options.recbuf tcp_options.send_timeout \
      tcp_options.high_watermark tcp_options.keepalive udp_options.recbuf udp_options.sndbuf", Try),
    ("websocket.mqtt_path websocket.max_frame_size websocket.fail_if_no_subprotocol websocket.check_origin_enable \
      websocket.supported_subprotocols websocket.allow_origin_absence websocket.check_origins", Keep),
    ("websocket.path", TryMove("websocket.mqtt_path", unchanged)),
    ("websocket.compress websocket.proxy_port_header", Try),
    ("websocket.proxy_address_header", Differs(&Try, "counts only from the listener's `trusted_proxies`")),
    ("handshake_idle_timeout", TryMove("quic_options.handshake_timeout", unchanged)),
    ("idle_timeout", TryMove("quic_options.idle_timeout", unlimited)),
    ("keep_alive_interval", TryMove("quic_options.keep_alive_interval", unlimited)),
    ("acceptors parse_unit tcp_options.active_n tcp_options.buffer udp_options.active_n udp_options.buffer \
      websocket.deflate_opts", TUNING),
    ("proxy_protocol_timeout tcp_options udp_options health_check sslkeylogfile websocket.idle_timeout \
      websocket.mqtt_piggyback websocket.piggyback websocket.validate_utf8", MISSING),
];

#[rustfmt::skip]
const GATEWAY: &[Row] = &[
    ("enable mountpoint connection_required enable_qos3 predefined frame xml_dir translators", Keep),
    ("enable_stats idle_timeout gateway_id subs_resume heartbeat notify_type subscribe_qos publish_qos \
      lifetime_min lifetime_max qmode_time_window auto_observe update_msg_publish_condition session_expiry_interval", Try),
    ("broadcast", Lose("Skein does not broadcast ADVERTISE")),
    ("clientinfo_override", Off("Skein can't replace the credentials of a gateway's clients")),
];

/// What authentication must know of an enabled listener.
pub(super) struct ListenerAuth {
    /// Its key in both brokers, such as `listeners.tcp.default`.
    pub(super) key: String,
    /// Such as `tcp:default`.
    pub(super) id: String,
    pub(super) gateway: Option<&'static str>,
    /// EMQX's `enable_authn`.
    pub(super) enable_authn: Value,
    /// Those of [`CERTIFICATE_NAMES`] that apply.
    pub(super) certificate_names: Vec<&'static str>,
    /// Whether it refuses clients without a certificate.
    pub(super) requires_certificate: bool,
    /// Its own authenticators.
    pub(super) chain: Vec<Section>,
}

/// The enabled listeners, and the authenticators of each gateway.
#[derive(Default)]
pub(super) struct AuthScopes {
    pub(super) listeners: Vec<ListenerAuth>,
    pub(super) gateways: Vec<(&'static str, Vec<Section>)>,
}

struct Listeners<'a> {
    paths: &'a Paths<'a>,
    psk: Psk,
    /// `mqtt` and `zones`, which hold the `peer_cert_as_*` settings.
    protocol: Value,
    scopes: AuthScopes,
}

/// Translates `listeners`, `gateway`, and the settings elsewhere that are a listener's in Skein.
pub(super) fn translate(root: &mut Section, paths: &Paths<'_>, draft: &mut Draft) -> AuthScopes {
    let mut all = Listeners {
        paths,
        psk: Psk::new(root.take_section("psk_authentication"), draft),
        protocol: json!({"mqtt": root.get("mqtt"), "zones": root.get("zones")}),
        scopes: AuthScopes::default(),
    };
    let (mut mqtt, mut zones) = (root.take_section("mqtt"), root.take_section("zones"));
    let own = zones.fields.values_mut();
    let own = own.filter_map(|zone| zone.get_mut("mqtt")?.as_object_mut());
    for fields in own.chain([&mut mqtt.fields]) {
        fields.retain(|name, _| !CERTIFICATE_NAMES.contains(&name.as_str()));
    }
    root.set_default("mqtt", mqtt.fields);
    root.set_default("zones", zones.fields);
    all.mqtt(root.take_section("listeners"), draft);
    let mut gateways = root.take_section("gateway");
    for (name, gateway) in gateways.take_sections() {
        match GATEWAYS.into_iter().find(|known| *known == name) {
            Some(name) => all.gateway(name, gateway, draft),
            None => draft.lost(&gateway.name(), "Skein does not have this gateway"),
        }
    }
    refuse_rest(&gateways, draft);
    all.psk.finish(draft);
    all.scopes
}

impl Listeners<'_> {
    fn mqtt(&mut self, mut section: Section, draft: &mut Draft) {
        let port = |bind: &Value| {
            text(&address(bind))
                .parse::<SocketAddr>()
                .ok()
                .map(|it| it.port())
        };
        let binds = section.leaves().into_iter();
        let binds =
            binds.filter(|(path, _)| path.len() == 3 && path[0] != "quic" && path[2] == "bind");
        let taken: Vec<_> = binds.filter_map(|(_, bind)| port(bind)).collect();
        for (kind, usual_port) in KINDS {
            let mut named = section.take_section(kind);
            // The implicit default listener cannot have run if another listener has its port.
            let has_no_bind = |it: &Value| it.is_object() && it["bind"].is_null();
            let is_taken = taken.contains(&usual_port) || named.fields.values().any(has_no_bind);
            if kind != "quic" && !is_taken {
                named.set_default("default", json!({}));
            }
            named.fields.retain(|_, listener| listener != DELETED);
            if kind == "tcp" && !named.has("default") {
                draft.set("listeners.tcp.default.enable", false, "listeners.tcp");
            }
            for (name, mut listener) in named.take_sections() {
                listener.set_default("bind", usual_port);
                if listener.get("zone").is_null() || listener.get("zone") == "default" {
                    listener.take("zone");
                    if self.protocol["zones"]["default"].is_object() {
                        listener.insert("zone", "default");
                    }
                }
                self.listener((kind, format!("{kind}:{name}")), None, listener, draft);
            }
            refuse_rest(&named, draft);
        }
        refuse_rest(&section, draft);
    }

    fn gateway(&mut self, gateway: &'static str, mut section: Section, draft: &mut Draft) {
        let (chain, mut kinds) = (
            section.take_list("authentication"),
            section.take_section("listeners"),
        );
        if !section.is_enabled() {
            return draft.dropped(&section.name(), "it is disabled");
        }
        for (kind, mut named) in kinds.take_sections() {
            for (name, mut listener) in named.take_sections() {
                // EMQX's default for gateways. Skein's is unlimited.
                listener.set_default("max_connections", 1024);
                let id = format!("{gateway}:{kind}:{name}");
                self.listener((&kind, id), Some(gateway), listener, draft);
            }
            refuse_rest(&named, draft);
        }
        refuse_rest(&kinds, draft);
        if !std::path::Path::new(&text(section.get("xml_dir"))).exists() {
            let why = "the folder does not exist; objects 0 to 7 are built in";
            draft.drop_keys(&mut section, "xml_dir", why);
        }
        fill_zone(&mut section);
        apply(GATEWAY, &section, &section.name(), draft);
        self.scopes.gateways.push((gateway, chain));
    }

    fn listener(
        &mut self,
        (kind, id): (&str, String),
        gateway: Option<&'static str>,
        mut listener: Section,
        draft: &mut Draft,
    ) {
        let key = listener.name();
        listener.rename("enabled", "enable");
        let mut has_certificates = false;
        let is_certificate_optional = ["dtls_options", "ssl_options"]
            .into_iter()
            .any(|it| flag(&listener.get(it)["fail_if_no_peer_cert"]) == Some(false));
        let is_secure = ["dtls", "quic", "ssl", "wss"].contains(&kind);
        if listener.is_enabled() && is_secure {
            match tls::translate(kind, &mut listener, &mut self.psk, self.paths, draft) {
                Some(verifies) => has_certificates = verifies,
                None => return,
            }
        } else if !listener.is_enabled() {
            if id == "tcp:default" {
                draft.set("listeners.tcp.default.enable", false, &key);
            }
            return draft.dropped(&key, "it is disabled");
        }
        let has_proxy = flag(listener.get("proxy_protocol")) == Some(true);
        if has_proxy && !listener.has("trusted_proxies") {
            let from = listener.key("proxy_protocol");
            let everybody = json!(["0.0.0.0/0", "::/0"]);
            draft.set(&listener.key("trusted_proxies"), everybody, &from);
            let how =
                "`trusted_proxies` trusts every address, as EMQX does: narrow it to your proxies";
            draft.differs(&from, how);
        }
        let mut certificate_names = Vec::new();
        let zone = &self.protocol["zones"][text(listener.get("zone"))]["mqtt"];
        for name in CERTIFICATE_NAMES {
            let part = zone.get(name).unwrap_or(&self.protocol["mqtt"][name]);
            let is_used = !part.is_null() && part != "disabled";
            if is_used && (has_certificates || has_proxy) {
                draft.set(&listener.key(name), part.clone(), &format!("mqtt.{name}"));
                certificate_names.push(name);
            }
        }
        let mut websocket = listener.take_section("websocket");
        if flag(websocket.get("check_origin_enable")) != Some(true) {
            // In Skein, pages of these origins would count as local clients.
            draft.drop_keys(&mut websocket, "check_origins", "origins are not checked");
        }
        listener.set_default("websocket", websocket.fields);
        let enable_authn = listener.get("enable_authn").clone();
        if enable_authn == "quick_deny_anonymous" {
            listener.insert("enable_authn", true);
        }
        let chain = match gateway {
            None => listener.take_list("authentication"),
            Some(_) => Vec::new(),
        };
        fill_zone(&mut listener);
        apply(LISTENER, &listener, &key, draft);
        self.scopes.listeners.push(ListenerAuth {
            key,
            id,
            gateway,
            enable_authn,
            certificate_names,
            requires_certificate: has_certificates && !is_certificate_optional,
            chain,
        });
    }
}

/// Replaces `${zone}` in a mount point, where Skein has no such placeholder.
fn fill_zone(section: &mut Section) {
    let mount = text(section.get("mountpoint"));
    if mount.contains("${zone}") {
        let zone = section.has("zone").then(|| text(section.get("zone")));
        let mount = mount.replace("${zone}", zone.as_deref().unwrap_or("default"));
        section.insert("mountpoint", mount);
    }
}

/// A port alone means all addresses in EMQX.
pub(super) fn address(bind: &Value) -> Value {
    let written = text(bind);
    let (host, port) = written.rsplit_once(':').unwrap_or(("", &written));
    match host {
        "" => format!("0.0.0.0:{port}").into(),
        "localhost" => format!("127.0.0.1:{port}").into(),
        _ if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{port}").into(),
        _ => bind.clone(),
    }
}

/// EMQX allows an address that no rule matches.
fn access_rules(value: &Value) -> Value {
    let mut rules = words(value, ',');
    if !rules.last().is_some_and(|rule| rule.ends_with(" all")) {
        rules.push("allow all".to_owned());
    }
    rules.into()
}

/// A rate without a unit of time is per second.
fn rate(value: &Value) -> Value {
    match text(value).as_str() {
        "0" | "infinity" => "infinity".into(),
        rate if rate.contains('/') => value.clone(),
        amount => format!("{amount}/s").into(),
    }
}
