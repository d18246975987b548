//! Configurations of EMQX.

use broker_migrate::migration_hint;
use proptest::prelude::*;
use serde_json::json;

use crate::harness::{Folder, Translated, assert_fails};

const USERS: &str =
    "authentication = [{mechanism = password_based, backend = built_in_database}]\n";

fn try_emqx(text: &str) -> Result<Translated, String> {
    let files = [("etc/emqx.conf", text), ("etc/certs/cert.pem", "")];
    Folder::with(&files).emqx(&[], None)
}

fn emqx(text: &str) -> Translated {
    try_emqx(text).unwrap()
}

#[test]
fn emqx_defaults_are_written_out() {
    let folder = Folder::with(&[("etc/emqx.conf", "node { name = n@10.0.0.1, cookie = hush }")]);
    let result = folder.emqx(&[], None).unwrap();
    result.assert_has(&json!({
        "node": {"name": "n@10.0.0.1"},
        "listeners": {"tcp": {"default": {"bind": "0.0.0.0:1883"}},
            "ws": {"default": {"bind": "0.0.0.0:8083", "trusted_proxies": ["127.0.0.0/8", "::1"]}}},
        "authentication_settings.allow_anonymous": true,
        "authorization.filter_subscriptions": "exceptions",
    }));
    assert!(result.text.contains("deny all subscribe $SYS/#,eq #"));
    result.assert_notes(&[
        "dropped: node.cookie:",
        "dropped: listeners.ssl.default:",
        "note: authentication:",
    ]);
    assert!(!result.notes.contains("hush") && result.notes.contains("cluster.hocon: not found"));
}

#[test]
fn layers_override_each_other_in_emqx_order() {
    let folder = Folder::with(&[
        (
            "etc/base.hocon",
            "mqtt { max_inflight = 1, max_topic_alias = 1, max_qos_allowed = 1, max_clientid_len = 31 }",
        ),
        (
            "data/configs/cluster.hocon",
            &format!("{USERS} mqtt {{ max_inflight = 2 max_topic_alias = 2 max_qos_allowed = 2 }}"),
        ),
        (
            "etc/emqx.conf",
            "include \"more.conf\"\nmqtt.max_inflight = 3",
        ),
        ("etc/more.conf", "mqtt.max_topic_alias = 3"),
    ]);
    let variables = [
        ("EMQX_MQTT__MAX_INFLIGHT", "4"),
        ("EMQX_AUTHENTICATION__1__USER_ID_TYPE", "clientid"),
        ("EMQX_LISTENERS__TCP__DEFAULT__BIND", "127.0.0.1:2883"),
        ("EMQX_NAME", "x"),
    ];
    let result = folder.emqx(&variables, None).unwrap();
    result.assert_has(&json!({
        "mqtt": {"max_inflight": 4, "max_topic_alias": 3, "max_qos_allowed": 2, "max_clientid_len": 31},
        "authentication": [{"mechanism": "password_based", "backend": "built_in_database", "user_id_type": "clientid"}],
        "authentication_settings": null,
        "listeners.tcp.default.bind": "127.0.0.1:2883",
    }));
    result.assert_notes(&["dropped: EMQX_NAME:"]);
}

#[test]
fn numbered_variables_make_lists_but_not_of_names() {
    let variables = [
        ("EMQX_MQTT__CLIENT_ATTRS_INIT__1__EXPRESSION", "username"),
        ("EMQX_MQTT__CLIENT_ATTRS_INIT__1__SET_AS_ATTR", "owner"),
        ("EMQX_AUTHORIZATION__CACHE__EXCLUDES__10", "last"),
        ("EMQX_AUTHORIZATION__CACHE__EXCLUDES__2", "first"),
        ("EMQX_ZONES__1__MQTT__MAX_INFLIGHT", "5"),
    ];
    let folder = Folder::with(&[("etc/emqx.conf", "session.max_inflight = 7")]);
    let result = folder.emqx(&variables, None).unwrap();
    result.assert_has(&json!({
        "mqtt.client_attrs_init": [{"expression": "username", "set_as_attr": "owner"}],
        "authorization.cache.excludes": ["first", "last"],
        "zones": {"1": {"mqtt": {"max_inflight": 5}}},
    }));
    result.assert_notes(&["dropped: session.max_inflight:"]);
}

#[test]
fn database_backends_get_notes_only_where_they_differ() {
    let backend = |keys: &str| {
        try_emqx(&format!(
            "authentication {{mechanism = password_based, server = db, database = d, {keys}}}"
        ))
    };
    for (operator, has_note) in [("=", false), ("LIKE", true)] {
        let query = format!("SELECT password_hash FROM u WHERE name {operator} ${{username}}");
        let result = backend(&format!("backend = mysql, query = \"{query}\"")).unwrap();
        assert_eq!(result.notes.contains("selects `username`"), has_note);
    }
    let mongodb = "backend = mongodb, collection = c, clientid_override_field";
    backend(&format!("{mongodb} = clientid_override"))
        .unwrap()
        .assert_notes(&["dropped: authentication[0].clientid_override_field:"]);
    assert_fails(
        backend(&format!("{mongodb} = device")),
        "clientid_override_field",
    );
}

#[test]
fn values_and_zones_are_converted() {
    let result = emqx(
        r#"listeners.tcp.default { bind = 1884, max_conn_rate = 1000, access_rules = ["deny 10.0.0.0/8"]
             tcp_options { recbuf = 2KB, backlog = 7 } }
           listeners.ws.default = marked_for_deletion
           mqtt { max_mqueue_len = 0, max_packet_size = 256MB, shared_subscription_strategy = random }
           zones.default.mqtt { max_inflight = 5, upgrade_qos = true }
           sysmon.os.cpu_high_watermark = 80%
           log { console { level = notice, formatter = json }, file.main { level = error, path = "/logs/a.log" } }"#,
    );
    result.assert_has(&json!({
        "listeners.tcp.default": {"bind": "0.0.0.0:1884", "max_conn_rate": "1000/s", "zone": "default",
            "access_rules": ["deny 10.0.0.0/8", "allow all"], "tcp_options": {"backlog": 7}},
        "listeners.ws": null,
        "mqtt": {"max_mqueue_len": "infinity", "max_packet_size": "268435455B", "max_inflight": 32},
        "zones.default.mqtt": {"max_inflight": 5},
        "broker.shared_subscription_strategy": "random",
        "alarms.cpu": "80",
        "log": {"level": "info", "format": "json", "file": {"enable": true, "path": "/logs/a.log"}},
    }));
    result.assert_notes(&[
        "dropped: listeners.tcp.default.tcp_options.recbuf:",
        "dropped: zones.default.mqtt.upgrade_qos:",
        "differs: log.file.level:",
    ]);
}

#[test]
fn tls_keeps_its_restrictions() {
    let text = r#"mqtt.peer_cert_as_username = cn
        listeners.ssl.default.ssl_options { verify = verify_peer, certfile = "etc/a.pem", password = "file://etc/pw"
          keyfile = "${EMQX_ETC_DIR}/a.key", versions = [tlsv1.3, tlsv1.2, tlsv1.1]
          ciphers = "ECDHE-RSA-AES256-GCM-SHA384,AES128-SHA" }
        listeners.ssl.keys { bind = 8884, ssl_options.ciphers = ["RSA-PSK-AES256-GCM-SHA384"] }
        psk_authentication { enable = true, init_file = "/keys" }"#;
    let folder = Folder::with(&[("etc/emqx.conf", text)]);
    folder.emqx(&[], None).unwrap().assert_has(&json!({
        "listeners.ssl.default.ssl_options": {"alpn_protocols": ["*"], "verify": "verify_peer",
            "certfile": folder.name("etc/a.pem"), "keyfile": folder.name("etc/a.key"), "password_file": folder.name("etc/pw"),
            "cacertfile": folder.name("etc/certs/cacert.pem"), "versions": ["tlsv1.2"], "ciphers": ["ECDHE-RSA-AES256-GCM-SHA384", "AES128-SHA"]},
        "listeners.ssl.default.peer_cert_as_username": "cn",
        "listeners.tcp.default.peer_cert_as_username": null,
        "listeners.ssl.keys.ssl_options": {"alpn_protocols": ["*"], "psk_file": "/keys", "psk_format": "text"},
    }));
}

#[test]
fn flat_backends_are_nested_with_their_secrets() {
    let result = emqx(
        r#"authentication = [
             {mechanism = password_based, backend = http, method = post, url = "http://127.0.0.1:9/a", enable_pipelining = 1
              precondition = "regex_match(clientid, '^gw')", request_timeout = 3s, ssl {enable = false, cacertfile = x}}
             {mechanism = password_based, backend = postgresql, server = db, database = mqtt, password = "p$w"
              query = "SELECT password_hash FROM u WHERE name = '${username}'"}
             {mechanism = password_based, backend = ldap, server = dir, base_dn = "dc=a", password = "file:///pw"}
             {mechanism = cinfo, checks = [{is_match = ["is_empty_val(username)", "str_neq(clientid, 'a')"], result = deny}]}
             {mechanism = gssapi, backend = kerberos, enable = false}
           ]
           authorization.sources = [{type = redis, redis_type = single, server = r, cmd = "HGETALL a:${username}"}]"#,
    );
    result.assert_has(&json!({
        "authentication.0": {"mechanism": "password_based", "backend": "http", "questions": {"timeout": "3s"},
            "http": {"method": "post", "url": "http://127.0.0.1:9/a", "ask_without_password": true},
            "allow_mountpoint_attrs": true,
            "precondition": "clientid ~ '(?s:.*)(?:^gw)(?s:.*)'"},
        "authentication.1.database": {"server": "db", "name": "mqtt", "password": "p$w",
            "query": "SELECT password_hash FROM u WHERE name = ${username}"},
        "authentication.1.password_hash_algorithm.name": "sha256",
        "authentication.2.ldap": {"url": "ldap://dir", "base_dn": "dc=a", "password_file": "/pw", "method": "hash",
            "filter": "(objectClass=mqttUser)"},
        "authentication.3.checks.0.is_match": "username == '' and not (clientid == 'a')",
        "authentication.4": null,
        "authorization.sources.0.database.query": "HGETALL a:${username}",
    }));
    result.assert_notes(&[
        "dropped: authentication[0].enable_pipelining:",
        "dropped: authentication[4]:",
        "note: authentication[0]: `http.ask_without_password` is on",
    ]);
}

#[test]
fn only_listeners_without_an_authenticator_are_open() {
    let result = emqx(&format!(
        "listeners.tcp.default {{ {USERS} }}
         gateway.stomp {{ listeners.tcp.a.bind = 61613, authentication {{mechanism = password_based, backend = file, file = users}} }}
         gateway.mqttsn {{ listeners.udp.a.bind = 1884, broadcast = true }}
         gateway.exproto.enable = true"
    ));
    result.assert_has(&json!({
        "authentication.0.listeners": ["tcp:default"],
        "authentication_settings": null,
        "listeners.tcp.default.enable_authn": null,
        "listeners.ws.default.enable_authn": false,
        "gateway.stomp.authentication.0.backend": "file",
        "gateway.stomp.listeners.tcp.a": {"bind": "0.0.0.0:61613", "max_connections": 1024},
        "gateway.mqttsn.listeners.udp.a.enable_authn": false,
    }));
    result.assert_notes(&[
        "dropped: gateway.exproto:",
        "dropped: gateway.mqttsn.broadcast:",
    ]);
}

#[test]
fn enabled_hook_servers_are_kept() {
    let result = emqx(
        r#"exhook.servers = [{name = a, url = "http://a:9", ssl.depth = 1}, {name = b, enable = false}]"#,
    );
    result.assert_has(&json!({"exhook.servers": [{"name": "a", "url": "http://a:9"}]}));
}

#[test]
fn a_listener_on_the_usual_port_replaces_the_implied_one() {
    for settings in ["bind = 1883", "enable = true"] {
        emqx(&format!("listeners.tcp.own.{settings}")).assert_has(&json!({
            "listeners.tcp.default": {"enable": false},
            "listeners.tcp.own.bind": "0.0.0.0:1883",
        }));
    }
}

#[test]
fn a_written_no_match_is_kept_and_a_missing_one_denies() {
    for (written, expected) in [
        ("no_match = deny, sources = []", "deny"),
        ("no_match = allow, sources = []", "allow"),
        ("sources = [{type = built_in_database}]", "deny"),
        (
            "sources = [{type = built_in_database, enable = false}]",
            "deny",
        ),
    ] {
        let result = emqx(&format!("authorization {{ {written} }}"));
        result.assert_has(&json!({"authorization.no_match": expected}));
        let has_note = result.notes.contains("note: authorization.no_match:");
        assert_eq!(has_note, !written.contains("no_match"), "{written}");
    }
    let open = emqx("authorization.sources = []");
    assert!(!open.text.contains("no_match"));
}

#[test]
fn checks_that_emqx_skips_have_a_note() {
    let result = emqx(
        r#"exhook.servers = [{name = a, url = "http://h:1"}]
        authentication = [{mechanism = jwt, secret = "a secret of thirty-two bytes...."}]"#,
    );
    result.assert_notes(&[
        "differs: exhook.servers[0]: with `failed_action = deny`",
        "note: authentication[0]: a token that has the claim `aud`",
    ]);
}

#[test]
fn the_implied_acl_file_is_translated() {
    let acl = "{deny, {username, \"guest\"}, publish, [\"cmd/#\"]}.\n{allow, all}.\n";
    let with =
        |text| Folder::with(&[("etc/emqx.conf", text), ("etc/acl.conf", acl)]).emqx(&[], None);
    let rules = "deny user guest publish cmd/#\nallow all\n";
    with(USERS)
        .unwrap()
        .assert_has(&json!({"authorization.sources.0.rules": rules}));
    assert_fails(with("# Defaults"), "denies a user name");
}

#[test]
fn access_control_that_cannot_be_translated_is_an_error() {
    for (text, cause) in [
        (
            "authorization.sources = [{type = file, path = gone}]",
            "gone: can't be read",
        ),
        (
            "authorization.sources = [{type = file, rules = \"{deny, what}.\"}]",
            "rules: line 1",
        ),
        ("authorization.sources = [{type = oracle}]", "oracle"),
        (
            "authorization.sources = [{type = http, url = \"http://a\", novelty = 1}]",
            "novelty",
        ),
        (
            "authorization.sources = yes",
            "authorization.sources: unknown",
        ),
        ("authorization.no_match = Deny", "authorization.no_match"),
        (
            "authorisation.no_match = deny",
            "authorisation.no_match: unknown",
        ),
        (
            "authentication = [{mechanism = gssapi, backend = kerberos}]",
            "gssapi",
        ),
        (
            "authentication = [{backend = built_in_database}]",
            "lacks `mechanism`",
        ),
        ("authentication = [password]", "authentication: unknown"),
        (
            "authentication {mechanism = cinfo, checks = [{is_match = \"str_eq(password, 'a')\"}]}",
            "is_match",
        ),
    ] {
        assert_fails(try_emqx(text), cause);
    }
}

#[test]
fn any_other_restriction_that_cannot_be_translated_is_an_error() {
    let mutual = "listeners.ssl.default.ssl_options.verify = verify_peer\n";
    for (text, cause) in [
        (
            "listeners.tcp.default.enable_authn = quick_deny_anonymous",
            "enable_authn",
        ),
        (
            "listeners.tcp.default.access_rules = [\"deny nobody\"]",
            "access_rules",
        ),
        (
            "listeners.tcp.default.max_connections = many",
            "max_connections",
        ),
        ("listeners.tcp.default.limiter.bytes_in.rate = 1", "limiter"),
        (
            "listeners.ssl.default.ssl_options.verify_peer_ext_key_usage = clientAuth",
            "ext_key_usage",
        ),
        (
            "listeners.ssl.default.ssl_options.versions = [tlsv1.1]",
            "versions",
        ),
        (
            "listeners.ssl.default.ssl_options.password = hush",
            "file://",
        ),
        (
            &format!("{mutual} mqtt.peer_cert_as_clientid = md5"),
            "peer_cert_as_clientid",
        ),
        (
            &format!("{mutual}{USERS} mqtt.peer_cert_as_username = cn"),
            "without asking",
        ),
        (
            "zones.a.mqtt.use_username_as_clientid = true",
            "use_username_as_clientid",
        ),
        (
            "dashboard.listeners.https { bind = 18084, ssl_options.verify = verify_peer }",
            "client certificates",
        ),
        (
            "gateway.stomp.clientinfo_override.username = a",
            "clientinfo_override",
        ),
        ("plugins.states = [{name_vsn = acl}]", "plugins.states[0]"),
        (
            "schema_validation.validations = [{name = a}]",
            "validations[0]",
        ),
        ("banned.bootstrap_file = \"bans.csv\"", "skein bans import"),
        ("include \"gone.conf\"", "gone.conf: can't be read"),
        ("allow_anonymous = false", "EMQX 4"),
        ("\n", "the file is empty"),
        ("listener.tcp.external = 0.0.0.0:1883", "EMQX 4"),
        ("listener 1883", "--from mosquitto"),
    ] {
        assert_fails(try_emqx(text), cause);
    }
}

#[test]
fn discovery_needs_a_cluster_key() {
    for (settings, key, seeds) in [
        (
            "static, static.seeds = [a@10.0.0.1, \"b@::1\"]",
            "seeds",
            json!(["10.0.0.1:7946", "[::1]:7946"]),
        ),
        ("dns, dns.name = peers", "seeds", json!(["peers:7946"])),
        (
            "dns, dns {name = peers, record_type = srv}",
            "seeds_srv",
            json!(["peers"]),
        ),
        (
            "k8s, k8s.service_name = mqtt",
            "seeds",
            json!(["mqtt.default.svc:7946"]),
        ),
    ] {
        let text = format!(
            "node.name = a@10.0.0.1, cluster {{ name = c, discovery_strategy = {settings} }}"
        );
        let folder = Folder::with(&[("etc/emqx.conf", &text)]);
        let cluster = json!({"name": "c", "bind": "10.0.0.1:7946", "key_file": "/key", key: seeds});
        folder
            .emqx(&[], Some("/key"))
            .unwrap()
            .assert_has(&json!({"cluster": cluster}));
        let alone = folder.emqx(&[], None).unwrap();
        assert!(alone.at("cluster").is_null() && alone.text.contains(&format!("#   {key} = [")));
    }
}

#[test]
fn rules_and_bridges_are_translated() {
    let result = emqx(
        r#"connectors.http.c { url = "http://a", ssl {enable = false, depth = 10} }
           actions.http.a { connector = c, created_at = 1, parameters.path = "/p" }
           actions.rabbitmq.q { connector = q }
           bridges.webhook.old { url = "http://b", method = put, local_topic = "t/#" }
           bridges.mqtt.m { server = "h:1883", ingress { remote.topic = "d/#", local.topic = "l/${topic}" } }
           rule_engine.rules.gone { sql = "SELECT * FROM \"$bridges/rabbitmq:s\"" }
           rule_engine.rules.r {
             actions = ["http:a" "rabbitmq:q" "webhook:old"]
             sql = """~
               SELECT *
                 FROM "t"~"""
           }"#,
    );
    result.assert_has(&json!({
        "connectors.http": {"c": {"url": "http://a"}, "old": {"url": "http://b"}},
        "actions": {"http": {"a": {"connector": "c", "parameters": {"path": "/p"}},
            "old": {"connector": "old", "parameters": {"method": "put"}}}},
        "sources.mqtt.m": {"connector": "m", "parameters": {"topic": "d/#"}},
        "rule_engine.rules.r": {"sql": "SELECT *\n  FROM \"t\"", "actions": ["http:a", "http:old"]},
        "rule_engine.rules.actions_http_old": {"sql": "SELECT * FROM \"t/#\"", "actions": ["http:old"]},
        "rule_engine.rules.sources_mqtt_m.actions.0.args.topic": "l/${topic}",
        "rule_engine.rules.gone": null,
    }));
    result.assert_notes(&[
        "dropped: actions.rabbitmq.q:",
        "dropped: rule_engine.rules.r.actions[1]:",
    ]);
}

#[test]
fn database_bridges_with_old_type_names_are_translated() {
    let result = emqx(
        r#"bridges.redis_single.a { server = h, password = 123, database = 2, command_template = [GET, k] }
           bridges.redis_cluster.a { servers = h, auto_reconnect = true, command_template = [GET, k] }
           bridges.mongodb_rs.a { servers = h, replica_set_name = r, database = d, collection = c, w_mode = safe }
           bridges.influxdb_api_v1.a { server = h, database = d, precision = s, write_syntax = "m v=1\nn v=2 5" }
           bridges.influxdb_api_v2.b { server = h, org = o, bucket = b, token = t, write_syntax = "m v=1" }
           rule_engine.rules.r {
             sql = "SELECT clientid, timestamp FROM 't'"
             actions = ["redis_single:a", "redis_cluster:a", "mongodb_rs:a", "influxdb_api_v2:b"]
           }
           rule_engine.rules.s { sql = "SELECT payload.t AS timestamp FROM 't'", actions = ["influxdb_api_v1:a"] }"#,
    );
    result.assert_has(&json!({
        "connectors.redis.a_single.parameters": {"redis_type": "single", "server": "h", "password": "123", "database": 2},
        "connectors.redis.a_cluster": {"parameters": {"redis_type": "cluster", "servers": "h"}},
        "actions.redis.a_single": {"connector": "a_single", "parameters": {"command_template": ["GET", "k"]}},
        "connectors.mongodb.a": {"database": "d",
            "parameters": {"mongo_type": "rs", "servers": "h", "replica_set_name": "r", "w_mode": "safe"}},
        "actions.mongodb.a.parameters": {"collection": "c"},
        "connectors.influxdb.a": {"server": "h", "parameters": {"influxdb_type": "influxdb_api_v1", "database": "d"}},
        "actions.influxdb.a.parameters": {"precision": "s", "write_syntax": "m v=1 ${timestamp}\nn v=2 5"},
        "actions.influxdb.b.parameters": {"write_syntax": "m v=1"},
        "rule_engine.rules.r.actions": ["redis:a_single", "redis:a_cluster", "mongodb:a", "influxdb:b"],
    }));
}

#[test]
fn the_defaults_that_emqx_saves_are_accepted() {
    let result = emqx(
        r#"connectors.kafka_producer.c.bootstrap_hosts = h
           actions.kafka_producer.all { connector = c, parameters { topic = t, partitions_limit = all_partitions } }
           actions.kafka_producer.two { connector = c, parameters { topic = t, partitions_limit = 2 } }
           connectors.s3.c { host = h, port = 1, access_key_id = a, secret_access_key = b, transport_options {
             connect_timeout = 9s, enable_pipelining = 100, headers {}, ipv6_probe = false, pool_size = 8, pool_type = random } }
           bridges.clickhouse.c { url = "http://h", database = d, batch_value_separator = ", "
             sql = "INSERT INTO t VALUES (toDateTime(${timestamp} / 1000))" }"#,
    );
    result.assert_has(&json!({
        "actions.kafka_producer.all.parameters": {"topic": "t"},
        "connectors.s3.c.transport_options": {"connect_timeout": "9s"},
        "connectors.clickhouse.c": {"url": "http://h", "database": "d"},
    }));
    result.assert_notes(&["dropped: actions.kafka_producer.two.parameters.partitions_limit:"]);
    assert!(!result.notes.contains(".all."), "{}", result.notes);
}

#[test]
fn the_early_form_of_a_bridge_is_translated() {
    let result = emqx(
        r#"connectors.mqtt.named { server = "b:1883", replayq.offload = false }
           bridges.mqtt.out { connector { server = "a:1883" }, direction = egress
             local_topic = "l/#", remote_topic = r, remote_qos = 1, retain = false, payload = "" }
           bridges.mqtt.in { connector = "mqtt:named", direction = ingress
             remote_topic = "r/#", remote_qos = 2, local_topic = l, local_qos = 1, retain = true }
           bridges.webhook.w { url = "http://a", direction = egress, request_timeout = 9s }"#,
    );
    result.assert_has(&json!({
        "connectors.mqtt": {"named": {"server": "b:1883"}, "out": {"server": "a:1883"}},
        "actions.mqtt.out": {"connector": "out", "parameters": {"topic": "r", "qos": 1, "retain": false, "payload": ""}},
        "sources.mqtt.in": {"connector": "named", "parameters": {"topic": "r/#", "qos": 2}},
        "rule_engine.rules.actions_mqtt_out.sql": "SELECT * FROM \"l/#\"",
        "rule_engine.rules.sources_mqtt_in.actions.0.args": {"topic": "l", "qos": 1, "retain": true},
        "actions.http.w.resource_opts.request_timeout": "9s",
    }));
    assert!(!result.notes.contains("tuning"), "{}", result.notes);
    let sideways = "bridges.mqtt.m { connector.server = h, direction = both }";
    assert_fails(try_emqx(sideways), "expected `ingress` or `egress`");
}

#[test]
fn what_changes_behaviour_is_kept_or_is_not_called_tuning() {
    let result = emqx(
        r#"connectors.mqtt.hub { server = h, proto_ver = v5, ssl { enable = true, versions = ["tlsv1.3"] }
             static_clientids = [{ node = n, ids = [a, { clientid = b, password = p }] }] }
           connectors.mqtt.old { server = h }
           sources.mqtt.s { connector = hub, parameters { topic = t, no_local = true } }
           sources.mqtt.echo { connector = old, parameters { topic = t, no_local = true } }
           retainer.delivery_rate = "10/s""#,
    );
    result.assert_has(&json!({
        "connectors.mqtt.hub.static_clientids": [{"node": "n", "ids": ["a", "b"]}],
        "sources.mqtt.s.parameters.no_local": true,
        "sources.mqtt.echo.parameters.no_local": null,
    }));
    result.assert_notes(&[
        "differs: connectors.mqtt.hub.static_clientids[0].ids:",
        "dropped: connectors.mqtt.hub.ssl.versions:",
        "dropped: sources.mqtt.echo.parameters.no_local:",
        "dropped: retainer.delivery_rate:",
    ]);
    assert!(!result.notes.contains("tuning"), "{}", result.notes);
}

#[test]
fn a_syntax_error_names_its_line_and_all_input_is_bounded() {
    let doubling =
        (0..40).map(|level| format!("a{} = [${{a{level}}}, ${{a{level}}}]\n", level + 1));
    for (text, cause) in [
        ("\nmqtt {\n max_inflight = 1", "line 3: expected `}`"),
        (
            "node.name =\nnode.role = core",
            "line 2: a value is missing",
        ),
        ("a = \"b\nc = 1", "line 1: a quote is not closed"),
        ("a = ${NOWHERE}", "`${NOWHERE}` is neither"),
        ("include \"emqx.conf\"", "levels deep"),
        (&format!("a = {}", "[".repeat(100_000)), "levels deep"),
        (
            &format!(
                "a0 = {}\n{}",
                "x".repeat(1000),
                doubling.collect::<String>()
            ),
            "larger than",
        ),
    ] {
        assert_fails(try_emqx(text), cause);
    }
}

#[test]
fn files_of_other_brokers_are_recognized() {
    for (text, hint) in [
        ("node.cookie = x", Some("--from emqx")),
        (
            "listeners.ws.default = marked_for_deletion",
            Some("--from emqx"),
        ),
        (
            "authorization.sources = [{type = http, url = \"http://a\"}]",
            Some("--from emqx"),
        ),
        ("zone.external.idle_timeout = 15s", Some("EMQX 4")),
        (
            "# Mine\nlistener 1883\nallow_anonymous false",
            Some("--from mosquitto"),
        ),
        (
            "mqtt.max_pakcet_size = 1MB\nauthentication = [{file = users}]",
            None,
        ),
        ("user = 1", None),
        ("", None),
    ] {
        let found = migration_hint(&Folder::with(&[("a.conf", text)]).path("a.conf"));
        assert_eq!(found.is_some(), hint.is_some(), "{text}");
        assert!(
            found.unwrap_or_default().contains(hint.unwrap_or_default()),
            "{text}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// The harness checks that a result loads.
    #[test]
    fn any_input_is_translated_or_refused_with_a_cause(
        text in r#"((listeners|tcp|ssl|default|mqtt|zones|log|file|authentication|gateway|stomp|bridges|1|é)[.{]){0,4}(bind|enable|zone|level) ?= ?([0-9a-c]|["\[\]{}$\\,\n]|""")*"#
    ) {
        prop_assert!(try_emqx(&text).err().is_none_or(|error| error.starts_with("error: ")));
    }
}

#[test]
fn caches_and_backend_failures_are_explained() {
    let result = emqx(
        "authorization.cache { max_size = 32000, ttl = 5m }
         authentication = [{mechanism = password_based, backend = http, method = post, url = \"http://h/\"}]
         authentication_settings { ignore_backend_failures = true, node_cache.enable = true }",
    );
    result.assert_has(&json!({"authorization.cache": {"max_size": 8192, "ttl": "5m"}}));
    assert!(result.text.contains("no_answer"), "{}", result.text);
    result.assert_notes(&[
        "differs: authorization.cache.max_size:",
        "dropped: authentication_settings.node_cache: every login",
    ]);
}

#[test]
fn what_weakens_security_is_printed_and_not_set() {
    let jwt = |secret: &str| format!("authentication = [{{mechanism = jwt, secret = {secret}}}]\n");
    let result = emqx(&jwt("short"));
    result.assert_has(&json!({"broker.emqx_compatibility": true, "listeners.ssl.default.ssl_options.alpn_protocols": ["*"]}));
    let settled = emqx(&(jwt(&"x".repeat(32)) + "prometheus.enable_basic_auth = true"));
    for key in ["allow_short_secret = true", "enable_basic_auth = false"] {
        assert!(result.notes.contains(key) && !result.text.contains(key));
        assert!(!settled.notes.contains(key));
    }
    result.assert_notes(&["differs: authentication: a token or a login by client ID"]);
    assert!(!emqx(USERS).notes.contains("verify_claims"));
}

#[test]
fn a_webhook_with_raw_payloads_gets_a_warning() {
    for (columns, warns) in [("*", true), ("qos, payload", true), ("payload.a", false)] {
        let result = emqx(&format!(
            r#"connectors.http.c.url = "http://a"
               actions.http.a.connector = c
               rule_engine.rules.r {{ sql = "SELECT {columns} FROM \"t\"", actions = ["http:a"] }}"#
        ));
        assert_eq!(result.notes.contains("base64_encode"), warns, "{columns}");
    }
}
