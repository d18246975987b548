//! Mosquitto's listeners.

use serde_json::Value;

use super::read::Options;
use crate::certificates::complete_chain;
use crate::ciphers::{LEGACY_SUITES, TLS12_SUITES, TLS13_SUITES, note_legacy, supported};
use crate::draft::Draft;
use crate::section::{Section, flag, text};
use crate::table::Action::{Drop, KeepAs, Lose, Move, Off};
use crate::table::{MISSING, Row, apply, unchanged, unlimited};

#[rustfmt::skip]
const LISTENER: &[Row] = &[
    ("max_connections", KeepAs(unlimited)),
    ("mount_point", Move("mountpoint", unchanged)),
    ("certfile", Move("ssl_options.certfile", unchanged)),
    ("keyfile", Move("ssl_options.keyfile", unchanged)),
    ("bind_interface", Off("Skein binds addresses: give the interface's address after the port of `listener` instead")),
    ("use_username_as_clientid", Off("Skein does not derive the client ID from the user name")),
    ("tls_engine tls_engine_kpass_sha1", Off("Skein reads keys only from files")),
    ("http_dir", Lose("Skein does not serve files")),
    ("dhparamfile tls_keyform", MISSING),
];

#[rustfmt::skip]
const SECURITY: &[Row] = &[
    ("auth_plugin plugin", Off("Mosquitto's plugins can't be translated: configure Skein's authentication backends, and remove this option")),
    ("allow_zero_length_clientid auto_id_prefix", Lose("Skein assigns an ID of its own form to a client without one")),
    ("auth_plugin_deny_special_chars", Drop("it is for plugins")),
];

const DEFAULT_PORT: &str = "1883";

/// The options for which Mosquitto opens the default listener, unless they have one of [`DEFAULT_VALUES`].
const DEFAULT_LISTENER_OPTIONS: &str = "allow_zero_length_clientid auth_plugin bind_interface cafile capath certfile ciphers \
    ciphers_tls1.3 crlfile dhparamfile keyfile max_connections max_qos maximum_qos mount_point password_file plugin \
    protocol psk_file psk_hint require_certificate socket_domain tls_engine tls_engine_kpass_sha1 tls_keyform \
    use_identity_as_username use_subject_as_username use_username_as_clientid";

#[rustfmt::skip]
const DEFAULT_VALUES: &[(&str, &str)] = &[
    ("allow_zero_length_clientid", "true"), ("max_connections", "-1"), ("max_qos", "2"), ("maximum_qos", "2"),
    ("protocol", "mqtt"), ("require_certificate", "false"), ("tls_keyform", "pem"), ("use_identity_as_username", "false"),
    ("use_subject_as_username", "false"), ("use_username_as_clientid", "false"),
];

/// The classes of an OpenSSL cipher list that include secure suites.
#[rustfmt::skip]
const SECURE_CLASSES: &[&str] = &[
    "AES", "AES128", "AES256", "AESGCM", "ALL", "CHACHA20", "DEFAULT", "ECDH", "ECDHE", "EECDH", "HIGH", "TLSv1.2", "kECDHE", "kEECDH",
];

/// What authentication and the ACL must know of a listener.
pub(super) struct ListenerAuth {
    /// Such as `listeners.tcp.default`.
    pub(super) key: String,
    /// Such as `tcp:default`.
    pub(super) id: String,
    pub(super) allows_anonymous: bool,
    /// Whether a certificate or a pre-shared key gives the user name.
    pub(super) has_identity: bool,
    pub(super) password_file: Option<String>,
    pub(super) acl_file: Option<String>,
}

/// Takes all listeners, including the default one, and returns whether that is the implied local one.
fn take_listeners(options: &mut Options, draft: &mut Draft) -> (Vec<Section>, bool) {
    let mut all = core::mem::take(&mut options.listeners);
    let mut default = core::mem::take(&mut options.default_listener);
    let is_named = default.has("port") || default.has("bind_address");
    let anonymous = [&default, &options.security].map(|it| flag(it.get("allow_anonymous")));
    let is_anonymous = anonymous[0].or(anonymous[1]) == Some(true);
    let is_opened = is_named || is_opened_by_option(&default, &all, is_anonymous, draft);
    // Without a listener, Mosquitto serves only its own machine, and admits anonymous clients.
    let is_local = !is_opened && all.is_empty();
    if !is_opened && !is_local {
        let why = "it precedes the first `listener`, and so applies to none of them";
        draft.drop_rest(&default, why);
        return (all, false);
    }
    let mut host = default.take_text("bind_address");
    if is_local {
        let how = "there is none, so Skein binds only 127.0.0.1, and applies the listener options there. \
            Mosquitto also binds ::1, or with such options all addresses up to version 2.0.11";
        draft.differs("listener", how);
    }
    if is_local || is_anonymous && !is_named {
        host = Some("127.0.0.1".to_owned());
    }
    let port = default.take_text("port");
    let port = port.as_deref().unwrap_or(DEFAULT_PORT);
    default.insert("listener", format!("{port} {}", host.unwrap_or_default()));
    all.insert(0, default);
    (all, is_local)
}

/// Whether an option before the first `listener` opens the default listener.
fn is_opened_by_option(
    default: &Section,
    others: &[Section],
    is_anonymous: bool,
    draft: &mut Draft,
) -> bool {
    let is_changed = |name: &&str| {
        let value = text(default.get(name));
        let unchanged = DEFAULT_VALUES.contains(&(*name, value.as_str()));
        default.has(name) && !unchanged
    };
    let Some(option) = DEFAULT_LISTENER_OPTIONS.split_whitespace().find(is_changed) else {
        return false;
    };
    if others.is_empty() {
        // Versions of Mosquitto differ here, so the network is served only if it must log in.
        let needs_login = default.has("password_file") && !is_anonymous;
        if needs_login {
            let how = "without a `listener`, port 1883 is opened on all addresses, as by Mosquitto up to 2.0.11. \
                Later versions serve only their own machine: for that, bind 127.0.0.1";
            draft.differs("password_file", how);
        }
        return needs_login;
    }
    let has_port =
        |it: &Section| text(it.get("listener")).split_whitespace().next() == Some(DEFAULT_PORT);
    if others.iter().any(has_port) {
        return false;
    }
    if is_anonymous {
        let how = "it precedes the first `listener`, so Mosquitto opens port 1883 on all addresses. That needs no login, \
            so Skein binds only 127.0.0.1: to serve the network, write `port 1883` beside it";
        draft.differs(option, how);
    } else {
        let why = "it precedes the first `listener`, and so opens port 1883 on all addresses, as in Mosquitto";
        draft.note(option, why);
    }
    true
}

pub(super) fn translate(options: &mut Options, draft: &mut Draft) -> Vec<ListenerAuth> {
    let (all, is_local) = take_listeners(options, draft);
    if !all.iter().any(|listener| listener.has("psk_hint")) {
        draft.drop_keys(
            &mut options.security,
            "psk_file",
            "no listener has `psk_hint`",
        );
    }
    let mut translated: Vec<ListenerAuth> = Vec::new();
    for mut listener in all {
        let mut security = options.security_of(&mut listener);
        let kind = kind(&mut listener, draft);
        let earlier = translated
            .iter()
            .filter(|it| it.id.split(':').next() == Some(kind));
        let name = match earlier.count() {
            0 => "default".to_owned(),
            count => format!("listener{}", count + 1),
        };
        let key = format!("listeners.{kind}.{name}");
        let from = listener.key("listener");
        let address = bind(&mut listener, draft);
        draft.set(&format!("{key}.bind"), address, &from);
        if matches!(kind, "ws" | "wss") {
            draft.set(&format!("{key}.websocket.mqtt_path"), "*", &from);
        }
        zone(&mut listener, (&key, &format!("{kind}_{name}")), draft);
        let has_identity = tls(&mut listener, &mut security, &key, draft);
        if listener.has("mount_point") {
            // Mosquitto's ACL sees the whole topic.
            draft.set("authorization.include_mountpoint", true, "mount_point");
        }
        apply(LISTENER, &listener, &key, draft);
        // It applies only together with `psk_hint`.
        security.take("psk_file");
        let password_file = security.take_text("password_file");
        let allows_anonymous = security.take_flag("allow_anonymous");
        let is_implied = is_local && password_file.is_none();
        // Mosquitto applies its default of `false` only to what a `listener` or a global option configures.
        let is_exempt = is_local || listener.prefix.is_empty() && options.is_per_listener();
        if allows_anonymous.is_none() && is_exempt && !is_implied {
            let how = "it is not set, so Skein refuses anonymous clients, which Mosquitto admits on its default listener";
            draft.differs("allow_anonymous", how);
        }
        translated.push(ListenerAuth {
            id: format!("{kind}:{name}"),
            key,
            allows_anonymous: allows_anonymous.unwrap_or(is_implied),
            has_identity,
            password_file,
            acl_file: security.take_text("acl_file"),
        });
        if !security.prefix.is_empty() || translated.len() == 1 {
            apply(SECURITY, &security, "", draft);
        }
    }
    if !translated.iter().any(|it| it.id == "tcp:default") {
        draft.set("listeners.tcp.default.enable", false, "listener");
    }
    translated
}

fn kind(listener: &mut Section, draft: &mut Draft) -> &'static str {
    let is_secure = ["certfile", "keyfile", "psk_hint"]
        .iter()
        .any(|name| listener.has(name));
    let from = listener.key("protocol");
    match listener.take_text("protocol").as_deref() {
        Some("websockets") => {
            if is_secure {
                "wss"
            } else {
                "ws"
            }
        }
        other => {
            if other.is_some_and(|it| it != "mqtt") {
                draft.error(&from, "must be `mqtt` or `websockets`");
            }
            if is_secure { "ssl" } else { "tcp" }
        }
    }
}

fn bind(listener: &mut Section, draft: &mut Draft) -> String {
    let written = listener.take_text("listener").unwrap_or_default();
    let mut words = written
        .split_whitespace()
        .take_while(|word| !word.starts_with('#'));
    let domain = listener.take_text("socket_domain");
    match (words.next().unwrap_or_default(), words.next()) {
        ("0", Some(socket)) => socket.to_owned(),
        (port, host) if host.map_or(domain.as_deref() == Some("ipv6"), |it| it == "::") => {
            let how = "it also serves IPv4, unless `net.ipv6.bindv6only` is set: bind one address to prevent that";
            draft.differs(&format!("listener {port}"), how);
            format!("[::]:{port}")
        }
        (port, None) => {
            if domain.is_none() {
                let how = format!("it serves only IPv4: for IPv6 clients, bind `[::]:{port}`");
                draft.differs(&format!("listener {port}"), &how);
            }
            format!("0.0.0.0:{port}")
        }
        (port, Some("localhost")) => format!("127.0.0.1:{port}"),
        (port, Some(host)) if host.contains(':') => format!("[{host}]:{port}"),
        (port, Some(host)) => format!("{host}:{port}"),
    }
}

/// Limits that a listener has through a zone in Skein.
fn zone(listener: &mut Section, (key, zone): (&str, &str), draft: &mut Draft) {
    listener.rename("maximum_qos", "max_qos");
    for (option, limit) in [
        ("max_qos", "max_qos_allowed"),
        ("max_topic_alias", "max_topic_alias"),
    ] {
        if let Some(value) = listener.take(option) {
            let from = listener.key(option);
            draft.set(&format!("zones.{zone}.mqtt.{limit}"), value, &from);
            draft.set(&format!("{key}.zone"), zone, &from);
        }
    }
}

/// Translates the TLS options, and returns whether the certificate or PSK identity is the user name.
fn tls(listener: &mut Section, security: &mut Section, key: &str, draft: &mut Draft) -> bool {
    let from = listener.name();
    let set = |draft: &mut Draft, name: &str, value: Value| {
        draft.set(&format!("{key}.ssl_options.{name}"), value, &from);
    };
    complete_chain(listener, "cafile", draft);
    let has_psk = listener.take("psk_hint").is_some();
    let is_secure = has_psk || listener.has("certfile") || listener.has("keyfile");
    if is_secure && key.starts_with("listeners.ssl.") {
        // Mosquitto ignores what a client offers.
        set(draft, "alpn_protocols", vec!["*"].into());
    }
    let verifies = listener.take_flag("require_certificate") == Some(true);
    if verifies && !is_secure {
        draft.error(
            &listener.key("require_certificate"),
            "needs `certfile` and `keyfile`",
        );
    } else if verifies {
        set(draft, "verify", "verify_peer".into());
        match (listener.take("cafile"), listener.take("capath")) {
            (Some(file), None) => set(draft, "cacertfile", file),
            _ => draft.error(
                &listener.key("require_certificate"),
                "needs `cafile` and no `capath`: put the CA certificates into one file",
            ),
        }
        if let Some(file) = listener.take("crlfile") {
            set(draft, "crlfiles", vec![file].into());
        }
    }
    let unused = "client certificates are not required";
    draft.drop_keys(listener, "cafile capath crlfile", unused);
    if has_psk {
        match security.take("psk_file") {
            Some(file) => set(draft, "psk_file", file),
            None => draft.error(&listener.key("psk_hint"), "needs `psk_file`"),
        }
        draft.drop_keys(
            listener,
            "ciphers ciphers_tls1.3",
            "Skein's cipher suites for pre-shared keys apply",
        );
    }
    if !is_secure {
        draft.drop_keys(
            listener,
            "ciphers ciphers_tls1.3 tls_version",
            "the listener has no TLS",
        );
    }
    protocol(listener, set, draft);
    identity(listener, key, verifies || has_psk, draft)
}

/// Takes user names from certificates or pre-shared keys, and returns whether the listener does.
fn identity(listener: &mut Section, key: &str, is_verified: bool, draft: &mut Draft) -> bool {
    let mut has_identity = false;
    for (option, part) in [
        ("use_subject_as_username", "dn"),
        ("use_identity_as_username", "cn"),
    ] {
        if listener.take_flag(option) == Some(true) {
            has_identity = true;
            draft.set(
                &format!("{key}.peer_cert_as_username"),
                part,
                &listener.key(option),
            );
            if !is_verified {
                draft.error(
                    &listener.key(option),
                    "needs `require_certificate true` or `psk_hint`",
                );
            }
        }
    }
    has_identity
}

/// Versions and cipher suites.
fn protocol(listener: &mut Section, set: impl Fn(&mut Draft, &str, Value), draft: &mut Draft) {
    let has_legacy = listener.has("certfile") && listener.get("tls_version") != "tlsv1.3";
    // The option names the oldest version.
    match listener.take_text("tls_version").as_deref() {
        None | Some("tlsv1.2") => {}
        Some("tlsv1.3") => set(draft, "versions", vec!["tlsv1.3"].into()),
        Some("tlsv1.1" | "tlsv1") => {
            draft.differs(&listener.key("tls_version"), "Skein needs TLS 1.2 or later");
        }
        Some(_) => draft.error(&listener.key("tls_version"), "is not a version of TLS"),
    }
    let is_written = listener.has("ciphers") || listener.has("ciphers_tls1.3");
    let (mut suites, _) = ciphers(listener, "ciphers_tls1.3", &TLS13_SUITES, &[], draft);
    let (older, is_open) = ciphers(listener, "ciphers", &TLS12_SUITES, &LEGACY_SUITES, draft);
    if has_legacy {
        note_legacy(&older, is_open, &listener.key("ciphers"), draft);
    }
    if is_written {
        suites.extend(older);
        set(draft, "ciphers", suites.into());
    }
}

/// The suites of an OpenSSL list that Skein has, and whether the list leaves the choice to the library.
///
/// A class such as `HIGH` stands for all `secure` suites. A `legacy` one must be named, and no exclusion may cover it.
fn ciphers(
    listener: &mut Section,
    option: &str,
    secure: &[&str],
    legacy: &[&str],
    draft: &mut Draft,
) -> (Vec<String>, bool) {
    let (mut named, mut excluded, mut has_class) = (Vec::new(), Vec::new(), false);
    let list = listener.take_text(option).unwrap_or_default();
    for word in list.split([':', ',']).filter(|it| !it.is_empty()) {
        if let Some(name) = word.strip_prefix(['!', '-']) {
            excluded.push(name);
        } else if word.split('+').all(|it| SECURE_CLASSES.contains(&it)) {
            has_class = true;
        } else {
            named.push(word.to_owned());
        }
    }
    let mut kept = supported(
        named,
        &[secure, legacy].concat(),
        &listener.key(option),
        draft,
    );
    let is_allowed = |suite: &str| !excluded.iter().any(|it| covers(it, suite));
    kept.retain(|it| is_allowed(it));
    let is_open = has_class || kept.is_empty();
    for suite in secure.iter().filter(|it| is_open && is_allowed(it)) {
        if !kept.iter().any(|it| it == suite) {
            kept.push((*suite).to_owned());
        }
    }
    (kept, is_open)
}

/// Whether a name or class of OpenSSL includes a suite.
fn covers(name: &str, suite: &str) -> bool {
    let is_cbc = !suite.contains("GCM") && !suite.contains("CHACHA20");
    name.split('+').all(|class| match class {
        "RSA" | "kRSA" => suite.starts_with("AES"),
        "CBC" => is_cbc,
        "SHA" | "SHA1" | "SSLv3" | "TLSv1" | "TLSv1.0" => suite.ends_with("-SHA"),
        "SHA256" | "SHA384" => is_cbc && suite.ends_with(class),
        "AES" | "AES128" | "AES256" | "CHACHA20" | "ECDSA" => suite.contains(class),
        _ => class == suite,
    })
}
