//! Configurations of Mosquitto.

use serde_json::json;

use crate::harness::{Folder, Translated, assert_fails};

fn try_mosquitto(text: &str) -> Result<Translated, String> {
    let acl = "topic read news\nuser bob\ntopic deny b/secret\npattern write c/%c\n";
    Folder::with(&[("mosquitto.conf", text), ("acl", acl), ("empty", "")]).mosquitto()
}

fn mosquitto(text: &str) -> Translated {
    try_mosquitto(text).unwrap()
}

#[test]
fn only_a_broker_without_listeners_is_anonymous_by_default() {
    for (text, bind, is_anonymous) in [
        ("# Defaults", "127.0.0.1:1883", true),
        ("allow_anonymous false", "127.0.0.1:1883", false),
        ("listener 1884 # all", "0.0.0.0:1884", false),
        ("port 1885\nbind_address localhost", "127.0.0.1:1885", false),
        (
            "listener\t1886 ::1\nallow_anonymous true # yes",
            "[::1]:1886",
            true,
        ),
        ("listener 0 /run/m.sock", "/run/m.sock", false),
    ] {
        mosquitto(text).assert_has(&json!({
            "listeners": {"tcp": {"default": {"bind": bind}}},
            "authentication_settings.allow_anonymous": is_anonymous,
        }));
    }
}

#[test]
fn included_files_limits_and_logs_are_translated() {
    let folder = Folder::with(&[
        (
            "mosquitto.conf",
            "pid_file /run/m.pid\nmax_queued_messages 5\nlog_dest file /l/m.log\ninclude_dir parts",
        ),
        (
            "parts/a.conf",
            "listener 1883\nmax_qos 1\nmax_connections -1\nmount_point m/\npassword_file pass words",
        ),
        (
            "parts/B.conf",
            "max_queued_messages 0\nmessage_size_limit 4096\npersistent_client_expiration 2m\nlog_type error\nlog_type warning",
        ),
        ("parts/c.conf.off", "allow_anonymous true"),
    ]);
    let result = folder.mosquitto().unwrap();
    result.assert_has(&json!({
        "listeners.tcp.default": {"bind": "0.0.0.0:1883", "zone": "tcp_default", "max_connections": "infinity", "mountpoint": "m/"},
        "zones.tcp_default.mqtt.max_qos_allowed": 1,
        "mqtt": {"max_mqueue_len": "infinity", "mqueue_overflow": "drop_newest", "max_packet_size": 4096, "session_expiry_interval": "60d",
            "max_inflight": 20, "mqueue_store_qos0": false},
        "authentication": [{"file": folder.name("pass words")}],
        "authentication_settings.allow_anonymous": false,
        "authorization.include_mountpoint": true,
        "log": {"level": "warning", "console": {"enable": false}, "file": {"enable": true, "path": "/l/m.log"}},
    }));
    result.assert_notes(&["dropped: pid_file:", "differs: message_size_limit:"]);
}

#[test]
fn sessions_have_the_default_expiry_unless_one_was_written() {
    let result = mosquitto("listener 1");
    result.assert_has(&json!({"mqtt.session_expiry_interval": null}));
    result.assert_notes(&["differs: persistent_client_expiration:"]);
}

#[test]
fn tls_options_belong_to_the_listener_above_them() {
    let result = mosquitto(
        "psk_file /keys\nlistener 8883\ncertfile /c\nkeyfile /k\ncafile /ca\ncrlfile /crl\nrequire_certificate true
         use_identity_as_username true\ntls_version tlsv1.3\nciphers_tls1.3 TLS_AES_256_GCM_SHA384\nciphers ECDHE-RSA-AES256-GCM-SHA384:RC4
         listener 8884\npsk_hint h\nlistener 8084\nprotocol websockets\ncertfile /c\nkeyfile /k",
    );
    result.assert_has(&json!({
        "listeners.tcp.default.enable": false,
        "listeners.ssl.default.peer_cert_as_username": "cn",
        "listeners.ssl.default.ssl_options": {"alpn_protocols": ["*"], "certfile": "/c", "keyfile": "/k", "cacertfile": "/ca", "crlfiles": ["/crl"],
            "verify": "verify_peer", "versions": ["tlsv1.3"], "ciphers": ["TLS_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"]},
        "listeners.ssl.listener2.ssl_options": {"alpn_protocols": ["*"], "psk_file": "/keys"},
        "listeners.wss.default.ssl_options": {"certfile": "/c", "keyfile": "/k"},
    }));
    assert!(!result.notes.contains("psk_file"), "{}", result.notes);
}

#[test]
fn per_listener_settings_stay_with_their_listeners() {
    let result = mosquitto(
        "per_listener_settings true\nlistener 1\nallow_anonymous true\nlistener 2\npassword_file /p\nacl_file acl\nlistener 3\nacl_file empty",
    );
    result.assert_has(&json!({
        "listeners.tcp.default.enable_authn": false,
        "listeners.tcp.listener3.enable_authn": null,
        "authentication": [{"file": "/p", "listeners": ["tcp:listener2"]}],
        "authentication_settings.allow_anonymous": false,
        "authorization.no_match": "deny",
        "authorization.sources.0.rules": "allow listener tcp:default\n",
        "authorization.sources.1.rules": "deny listener tcp:listener2 user bob publish,subscribe b/secret\n\
            allow listener tcp:listener2 anonymous subscribe news\nallow listener tcp:listener2 publish c/${clientid}\n",
        "authorization.sources.2.rules": "deny listener tcp:listener3\n",
    }));
}

#[test]
fn a_bridge_becomes_a_connector_with_rules() {
    let result = mosquitto(
        "connection to.cloud\naddress a:8883 b\nremote_username 7\nremote_password p w#\nbridge_cafile /ca
         remote_clientid c\nbridge_protocol_version mqttv50\ntopic # out 1 up/ site/\ntopic cmd in 2 \"\" site/ # note",
    );
    result.assert_has(&json!({
        "connectors.mqtt.to_cloud": {"server": "a:8883", "username": "7", "password": "p w#", "proto_ver": "v5", "pool_size": 1,
            "clientid": "c", "clean_start": false, "bridge_mode": false, "ssl": {"enable": true, "cacertfile": "/ca"}},
        "sources.mqtt.to_cloud_in_2.parameters": {"topic": "site/cmd", "qos": 2, "no_local": true},
        "rule_engine.rules.to_cloud_out_1.actions": ["mqtt:to_cloud"],
    }));
    let sql = result
        .at("rule_engine.rules.to_cloud_out_1.sql")
        .to_string();
    assert!(
        sql.contains("concat('site/', rm_prefix(topic, 'up/'))")
            && sql.contains("<> 'to_cloud_in_2'"),
        "{sql}"
    );
    result.assert_notes(&["differs: connection to.cloud: address:"]);
}

#[test]
fn a_bridge_keeps_its_client_id_and_has_no_echo() {
    mosquitto("connection c\naddress a\nremote_clientid plant-7\ntopic # both 1").assert_has(
        &json!({
            "connectors.mqtt.c.clientid": "plant-7",
            "sources.mqtt.c_in_1.parameters": {"topic": "#", "qos": 1, "no_local": true},
        }),
    );
}

#[test]
fn a_bridge_has_the_default_client_id_of_mosquitto_and_drops_what_it_cannot_buffer() {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    mosquitto("connection to.hub\naddress a\ntopic x both 1").assert_has(&json!({
        "connectors.mqtt.to_hub.clientid": format!("{}.to.hub", host.trim()),
        "sources.mqtt.to_hub_in_1.parameters.no_local": true,
        "actions.mqtt.to_hub.resource_opts.buffer_full": "drop_new",
    }));
}

#[test]
fn only_the_first_matching_line_with_a_prefix_forwards_a_message() {
    let result = mosquitto(
        "connection c\naddress a\ntopic a/# out\ntopic +/1 out 0 \"\" r/\ntopic b/2 out\ntopic a/2 out\ntopic a/2 in",
    );
    for (rule, end) in [
        ("out_1", " AND NOT (topic =~ '+/1')"),
        ("out_2", "clientid <> 'c_in_5'"),
        ("out_3", "clientid <> 'c_in_5'"),
        ("out_4", "'c_in_5' AND NOT (topic =~ 'a/#')"),
        ("in_5", "c_in_5\""),
    ] {
        let sql = result.at(&format!("rule_engine.rules.c_{rule}.sql"));
        assert!(sql.as_str().unwrap().ends_with(end), "{sql}");
    }
}

#[test]
fn an_option_before_the_first_listener_can_open_the_default_one() {
    let own = "per_listener_settings true\npassword_file /p\n";
    for (text, bind, note) in [
        (own, "0.0.0.0:1883", "differs: password_file:"),
        (own, "0.0.0.0:1883", "differs: allow_anonymous:"),
        (
            &format!("{own}allow_anonymous true"),
            "127.0.0.1:1883",
            "differs: listener:",
        ),
        (
            "password_file /p",
            "127.0.0.1:1883",
            "differs: allow_anonymous:",
        ),
        ("max_connections 5", "127.0.0.1:1883", "differs: listener:"),
        (
            &format!("{own}listener 1"),
            "0.0.0.0:1883",
            "note: password_file:",
        ),
        (
            "max_connections 5\nlistener 1",
            "0.0.0.0:1883",
            "note: max_connections:",
        ),
        (
            "max_connections 5\nlistener 1\nallow_anonymous true",
            "127.0.0.1:1883",
            "differs: max_connections:",
        ),
        (
            &format!("{own}allow_anonymous true\nlistener 1"),
            "127.0.0.1:1883",
            "differs: password_file:",
        ),
        (
            "port 1883\nmax_connections 5\nallow_anonymous true\nlistener 1",
            "0.0.0.0:1883",
            "differs: listener 1883:",
        ),
        (
            "max_connections -1\nlistener 1",
            "0.0.0.0:1",
            "dropped: max_connections:",
        ),
        (
            "max_connections 5\nlistener 1883 ::",
            "[::]:1883",
            "differs: listener 1883: it also serves IPv4",
        ),
    ] {
        let result = mosquitto(text);
        assert_eq!(result.at("listeners.tcp.default.bind"), bind, "{text}");
        result.assert_notes(&[note]);
    }
}

#[test]
fn a_restriction_that_cannot_be_translated_is_an_error() {
    let (tls, bridge) = (
        "listener 1\ncertfile /c\nkeyfile /k\n",
        "connection a\naddress h\n",
    );
    for (text, cause) in [
        ("plugin /usr/lib/dynsec.so", "plugins can't be translated"),
        (
            "per_listener_settings true\nlistener 1\nlistener 2\nauth_plugin /a.so",
            "listener 2: auth_plugin",
        ),
        ("global_plugin /a.so", "plugins can't be translated"),
        ("clientid_prefixes secure-", "clientid_prefixes"),
        ("listener 1\nbind_interface eth0", "bind_interface"),
        (
            "listener 1\nuse_username_as_clientid true",
            "use_username_as_clientid",
        ),
        ("allow_anonymous no", "allow_anonymous"),
        ("per_listener_settings yes", "per_listener_settings"),
        ("acl_file gone", "gone: can't be read"),
        ("acl_file mosquitto.conf", "line 1"),
        (
            "acl_file acl\nacl_file empty",
            "mosquitto.conf:2: `acl_file` is given twice",
        ),
        ("acl_file acl\nallow_anonymous true", "denies a user name"),
        ("include_dir gone", "gone: can't be read"),
        ("\nacl_fiel acl", "mosquitto.conf:2: expected an option"),
        ("password_file", "has no value"),
        ("", "the file is empty"),
        ("max_packet_size = 5", "expected an option"),
        ("address h", "must follow a `connection`"),
        ("listener 1\nrequire_certificate true", "needs `certfile`"),
        (
            &format!("{tls}require_certificate yes"),
            "require_certificate",
        ),
        (
            &format!("{tls}require_certificate true\ncapath /cas"),
            "`capath`",
        ),
        (
            &format!("{tls}use_identity_as_username true"),
            "needs `require_certificate",
        ),
        (&format!("{bridge}bridge_psk 00"), "pre-shared"),
        (&format!("{bridge}bridge_capath /cas"), "bridge_cafile"),
        (&format!("{bridge}topic a sideways"), "topic a sideways"),
        (&format!("{bridge}{bridge}"), "another bridge"),
    ] {
        assert_fails(try_mosquitto(text), cause);
    }
}

#[test]
fn a_certificate_keeps_the_chain_from_its_ca_file() {
    let [own, issuer] = ["own", "issuer"].map(|it| format!("-----BEGIN CERTIFICATE-----\n{it}\n"));
    let text = "listener 8883\ncafile chain.pem\ncertfile cert.pem\nkeyfile key.pem";
    for (full, used) in [
        (format!("{own}{issuer}"), "fullchain.pem"),
        (issuer, "cert.pem"),
    ] {
        let folder = Folder::with(&[
            ("mosquitto.conf", text),
            ("cert.pem", &own),
            ("fullchain.pem", &full),
        ]);
        let result = folder.mosquitto().unwrap();
        assert_eq!(
            result.at("listeners.ssl.default.ssl_options.certfile"),
            folder.name(used)
        );
        result.assert_notes(&["note: listener 8883: certfile:"]);
    }
}

#[test]
fn a_legacy_suite_is_kept_only_if_it_is_named_and_not_excluded() {
    for (list, has_legacy, has_secure) in [
        ("AES128-SHA", true, false),
        ("HIGH:AES128-SHA:!aNULL", true, true),
        ("HIGH:AES128-SHA:!kRSA", false, true),
        ("EECDH+AESGCM,AES128-SHA,!SHA1,!SHA256", false, true),
        ("DEFAULT:ECDHE-RSA-AES256-GCM-SHA384", false, true),
        ("HIGH:!AES128", false, false),
    ] {
        let result = mosquitto(&format!(
            "listener 1\ncertfile /c\nkeyfile /k\nciphers {list}"
        ));
        let suites = result.at("listeners.ssl.default.ssl_options.ciphers");
        let has = |name: &str| suites.as_array().unwrap().contains(&json!(name));
        assert_eq!(has("AES128-SHA"), has_legacy, "{list}");
        assert_eq!(has("ECDHE-RSA-AES128-GCM-SHA256"), has_secure, "{list}");
        let kind = if has_legacy { "note" } else { "differs" };
        result.assert_notes(&[&format!("{kind}: listener 1: ciphers:")]);
    }
}

#[test]
fn a_notification_topic_becomes_a_will() {
    let text = "connection c\naddress a\nnotification_topic site/up";
    let will = json!({"topic": "site/up", "payload": "0", "online_payload": "1", "qos": 1, "retain": true});
    assert_eq!(mosquitto(text).at("connectors.mqtt.c.will"), will);
    for off in ["notifications false", "notifications_local_only true"] {
        let result = mosquitto(&format!("{text}\n{off}"));
        assert!(result.at("connectors.mqtt.c.will").is_null());
    }
}

#[test]
fn implicit_addresses_and_client_ids_are_noted() {
    mosquitto("global_max_connections -1\nlistener 1\nconnection c\naddress a").assert_notes(&[
        "differs: listener 1: it serves only IPv4",
        "note: connection c: its `clientid`",
        "differs: connection c: its state is not published",
    ]);
}

#[test]
fn a_password_beside_a_certificate_is_noted() {
    mosquitto("password_file /p\nlistener 1\ncertfile /c\nkeyfile /k\ncafile /ca\nrequire_certificate true\nuse_identity_as_username true")
        .assert_notes(&["differs: listeners.ssl.default: a password"]);
}

#[test]
fn alpn_is_sent_by_a_bridge_and_ignored_by_a_listener() {
    let text = "listener 1\ncertfile c\nkeyfile k\nconnection c\naddress a:443\nbridge_cafile ca\nbridge_alpn x";
    mosquitto(text).assert_has(&json!({
        "connectors.mqtt.c.alpn_protocols": ["x"],
        "listeners.ssl.default.ssl_options.alpn_protocols": ["*"],
    }));
}
