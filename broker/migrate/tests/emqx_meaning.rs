//! Settings of EMQX that Skein has under the same name, with another meaning.

use serde_json::json;

use crate::harness::{Folder, Translated, assert_fails};

const USERS: &str = "{mechanism = password_based, backend = built_in_database}";
const TOKEN: &str = "mechanism = jwt, secret = \"0123456789abcdef0123456789abcdef\"";
const SERVICE: &str = "mechanism = password_based, backend = http, url = \"http://a/login\"";
const ACL_SERVICE: &str = "{type = http, url = \"http://a/acl\", body.user = \"${username}\"}";
const REWRITE: &str = "rewrite = [{action = all, source_topic = \"old/#\", re = \"^old/(.*)\", dest_topic = \"new/$1\"}]\n";

fn emqx(text: &str) -> Result<Translated, String> {
    Folder::with(&[("etc/emqx.conf", text)]).emqx(&[], None)
}

fn with_acl(text: &str, acl: &str) -> Result<Translated, String> {
    Folder::with(&[("etc/emqx.conf", text), ("etc/acl.conf", acl)]).emqx(&[], None)
}

#[test]
fn a_token_as_user_name_stops_if_anything_reads_the_name() {
    let login = format!("authentication = [{{{TOKEN}, from = username}}]\n");
    for (text, reader) in [
        (
            &*format!("authorization.sources = [{ACL_SERVICE}]"),
            "authorization.sources[0]",
        ),
        (
            "authorization.sources = [{type = built_in_database}]",
            "authorization.sources[0]",
        ),
        (
            "listeners.tcp.default.mountpoint = \"${username}/\"",
            "listeners.tcp.default.mountpoint",
        ),
        (
            "auto_subscribe.topics = [{topic = \"in/${username}\"}]",
            "auto_subscribe",
        ),
        (
            "mqtt.client_attrs_init = [{expression = username, set_as_attr = a}]",
            "mqtt.client_attrs_init",
        ),
    ] {
        let error = emqx(&format!("{login}{text}")).err().expect(text);
        assert!(
            error.starts_with("error: authentication[0].from: "),
            "{error}"
        );
        assert!(
            error.contains(&format!("`{reader}`")) && error.ends_with("emqx.conf)"),
            "{error}"
        );
    }
    for acl in [
        "{allow, {user, \"root\"}, all, [\"#\"]}.",
        "{allow, all, all, [\"${username}\"]}.",
    ] {
        assert_fails(with_acl(&login, acl), "acl.conf`");
    }
    let result = emqx(&login).unwrap();
    result.assert_notes(&["differs: authentication[0].from:"]);
    let allows_dashboard = |result: &Translated| {
        let rules = result.at("authorization.sources.0.rules");
        rules.as_str().unwrap().contains("allow user dashboard")
    };
    assert!(!allows_dashboard(&result) && allows_dashboard(&emqx("# Defaults").unwrap()));
}

#[test]
fn a_rewrite_stops_if_it_could_change_a_decision() {
    let authorizes = "error: rewrite: EMQX authorizes";
    for acl in [
        "{deny, all, publish, [\"old/#\"]}.\n{allow, all}.",
        "{allow, all, all, [\"old/#\"]}.\n{deny, all}.",
    ] {
        assert_fails(with_acl(REWRITE, acl), authorizes);
    }
    for (text, cause) in [
        (
            "authorization { no_match = deny, sources = [] }",
            authorizes,
        ),
        (
            "authorization.sources = [{type = http, url = \"http://a/\"}]",
            authorizes,
        ),
        (&format!("authentication = [{{{TOKEN}}}]"), authorizes),
        ("rewrite.1.source_topic = \"#\"", authorizes),
        (
            "listeners.tcp.default.mountpoint = \"m/\"",
            "with its mount point",
        ),
        (
            "auto_subscribe.topics = [{topic = \"old/a\"}]",
            "`auto_subscribe`",
        ),
    ] {
        assert_fails(emqx(&format!("{REWRITE}{text}")), cause);
    }
    // EMQX's own rules end with one that allows everything.
    let harmless = "authorization.no_match = deny, auto_subscribe.topics = [{topic = \"news\"}]";
    let result = emqx(&format!("{REWRITE}{harmless}")).unwrap();
    result.assert_has(&json!({"rewrite.0.dest_topic": "new/$1"}));
    result.assert_notes(&["differs: rewrite:"]);
}

#[test]
fn a_denial_for_a_name_that_is_not_authenticated_is_never_lost() {
    let query = |condition: &str| {
        format!(
            "{{mechanism = password_based, backend = postgresql, server = db, database = d
               query = \"SELECT password_hash FROM u WHERE {condition}\"}}"
        )
    };
    let claim = |value: &str| format!("{{{TOKEN}, verify_claims.sub = \"{value}\"}}");
    for (authenticator, is_verified) in [
        (query("name = ${username}"), true),
        (query("name = ${username} AND id = ${clientid}"), false),
        (query("id = ${clientid}"), false),
        (claim("${username}"), true),
        (claim("${username}${clientid}"), false),
        (
            format!("{{{SERVICE}, body.name = \"${{username}}\"}}"),
            true,
        ),
        (format!("{{{SERVICE}, body.id = \"${{clientid}}\"}}"), false),
    ] {
        let login = format!("authentication = [{authenticator}]\n");
        let file = with_acl(&login, "{deny, {user, \"guest\"}, all, [\"#\"]}.");
        assert_eq!(file.is_ok(), is_verified, "{login}");
        let service = format!("{login}authorization.sources = [{ACL_SERVICE}]\n");
        assert_eq!(emqx(&service).is_ok(), is_verified, "{login}");
        let closed = emqx(&format!("{service}authorization.no_match = deny"));
        assert_eq!(closed.is_ok(), is_verified, "{login}");
        let built_in = "authorization { no_match = deny, sources = [{type = built_in_database}] }";
        let notes = emqx(&format!("{login}{built_in}")).unwrap().notes;
        assert_eq!(
            notes.contains("neither allow nor deny"),
            !is_verified,
            "{login}"
        );
    }
    let attribute = "mqtt.client_attrs_init = [{expression = username, set_as_attr = role}]";
    let acl = "{deny, {client_attr, \"role\", \"guest\"}, all, [\"#\"]}.";
    assert_fails(with_acl(attribute, acl), "denies by an attribute");
}

#[test]
fn a_client_without_a_password_does_not_pass_a_password_database() {
    let chain = |entries: [&str; 2]| emqx(&format!("authentication = [{}]", entries.join(",")));
    let service = format!("{{{SERVICE}, body.secret = \"${{password}}\"}}");
    let first = chain([&service, USERS]).unwrap();
    first.assert_has(&json!({"authentication.0.http.ask_without_password": true}));
    let second = chain([USERS, &service]).unwrap();
    second.assert_has(&json!({"authentication.1.http.ask_without_password": null}));
    for entry in [
        &format!("{{{SERVICE}, body.id = \"${{clientid}}\"}}"),
        &format!("{{{TOKEN}, from = username}}"),
        "{mechanism = cinfo, checks = [{is_match = \"str_eq(clientid, 'a')\", result = allow}]}",
    ] {
        assert_fails(chain([USERS, entry]), "move it before `authentication[0]`");
        assert!(chain([entry, USERS]).is_ok());
    }
}

#[test]
fn a_listener_that_requires_a_user_name_admits_nobody_without_one() {
    let listener = "listeners.tcp.default.enable_authn = quick_deny_anonymous";
    let with = |entry: &str| emqx(&format!("{listener}, authentication = [{entry}]"));
    assert!(with(USERS).is_ok());
    for entry in [TOKEN, SERVICE] {
        assert_fails(with(&format!("{{{entry}}}")), "without a user name");
    }
}

#[test]
fn tokens_allow_no_more_than_in_emqx() {
    let result = emqx(&format!("authentication = [{{{TOKEN}}}]")).unwrap();
    result.assert_has(&json!({"authentication.0.deny_unlisted_topics": true, "authentication.0.nbf_leeway": "0s"}));
    result.assert_has(&json!({"authentication.0.allow_mountpoint_attrs": true}));
    let lasting = format!("authentication = [{{{TOKEN}, disconnect_after_expire = false}}]");
    assert_fails(emqx(&lasting), "authentication[0].disconnect_after_expire");
}

#[test]
fn rules_that_emqx_never_applies_do_not_start_to_allow() {
    let acl = "{deny, all, publish, [\"a\"]}.\n{allow, all, all, [\"c/%c\"]}.";
    assert_fails(with_acl("# Defaults", acl), "acl.conf: line 2: `%c`");
    let limited = "authorization.sources = [{type = mongodb, server = db, database = d, collection = c, limit = 1}]";
    assert_fails(emqx(limited), "authorization.sources[0].limit");
}

#[test]
fn a_listener_without_a_zone_is_in_the_default_zone() {
    let listeners = "listeners.ws.default.zone = web, zones.web {}, gateway.stomp.listeners.tcp.a.bind = 61613\n";
    for acl in [
        "{deny, {zone, \"default\"}, publish, [\"#\"]}.",
        "{allow, all, all, [\"${zone}/#\"]}.",
    ] {
        with_acl(listeners, acl).unwrap().assert_has(&json!({
            "listeners.tcp.default.zone": "default",
            "listeners.ws.default.zone": "web",
            "gateway.stomp.listeners.tcp.a.zone": "default",
        }));
    }
    let mounts =
        "listeners { tcp.default.mountpoint = \"${zone}/\", ws.default.mountpoint = \"${zone}/\" }";
    let result = emqx(&format!("{listeners}{mounts}")).unwrap();
    result.assert_has(&json!({
        "listeners.tcp.default.mountpoint": "default/",
        "listeners.tcp.default.zone": null,
        "listeners.ws.default.mountpoint": "web/",
    }));
}

#[test]
fn the_summary_says_where_skein_allows_less() {
    let result = emqx(&format!(
        "authentication = [{{{SERVICE}}}, {USERS}]
         authorization.sources = [{ACL_SERVICE}]
         listeners.tcp.default.mountpoint = \"of/${{client_attrs.team}}/\"
         listeners.ws.default {{ mountpoint = \"${{client_attrs.prefix}}\", authentication = [{{{TOKEN}, enable = false}}] }}"
    ))
    .unwrap();
    result.assert_notes(&[
        "differs: authentication[0]: if it is down",
        "differs: listeners.tcp.default.mountpoint:",
        "differs: listeners.ws.default.authentication:",
        "note: authorization.no_match:",
    ]);
    assert!(
        !result.notes.contains("ws.default.mountpoint"),
        "{}",
        result.notes
    );
    let by_attribute = with_acl("# Defaults", "{allow, all, all, [\"${client_attrs.a}\"]}.");
    assert!(by_attribute.unwrap().notes.contains("256 bytes"));
    let closed = format!(
        "authentication = [{{{SERVICE}}}], authorization {{ no_match = deny, sources = [{ACL_SERVICE}] }}"
    );
    assert!(!emqx(&closed).unwrap().notes.contains("if it is down"));
    let open = emqx(&closed.replace("no_match = deny", "no_match = allow"));
    open.unwrap()
        .assert_notes(&["differs: authorization.sources[0]: if it is down"]);
}

#[test]
fn an_error_names_the_key_and_its_file_or_variable() {
    let saved = "data/configs/cluster.hocon";
    let with = |text: &str, variables: &[(&str, &str)]| {
        let folder = Folder::with(&[("etc/emqx.conf", "mqtt.max_inflight = 1"), (saved, text)]);
        folder.emqx(variables, None).err().expect(text)
    };
    for (text, key) in [
        ("allow_anonymous = false", "allow_anonymous"),
        (
            "mqtt.use_username_as_clientid = true",
            "mqtt.use_username_as_clientid",
        ),
        ("authorization.no_match = maybe", "authorization.no_match"),
    ] {
        let error = with(text, &[]);
        assert!(error.starts_with(&format!("error: {key}: ")), "{error}");
        assert!(error.ends_with(&format!("{saved})")), "{error}");
    }
    for (name, value) in [
        ("EMQX_ALLOW_ANONYMOUS", "true"),
        ("EMQX_AUTHENTICATION__1__DISCONNECT_AFTER_EXPIRE", "false"),
        ("EMQX_SECURITY_PROFILE", "hardened"),
    ] {
        let error = with(&format!("authentication = [{{{TOKEN}}}]"), &[(name, value)]);
        assert!(error.contains(name), "{error}");
    }
    let old = emqx("# Old\nlistener.tcp.external.access.1 = allow all {");
    assert_fails(old, "line 2: `listener.tcp.external.access.1`");
}

#[test]
fn unchanged_defaults_are_not_in_the_summary() {
    let notes = |acceptors: u8, pipelining: u8| {
        let text = format!(
            "listeners.tcp.default {{ acceptors = {acceptors}, tcp_options.reuseaddr = true }}
             authentication = [{{{SERVICE}, enable_pipelining = {pipelining}, ssl {{enable = false, depth = 10}}}}]"
        );
        emqx(&text).unwrap().notes
    };
    let (unchanged, changed) = (notes(16, 100), notes(4, 1));
    for name in [".acceptors", ".enable_pipelining"] {
        assert!(
            !unchanged.contains(name) && changed.contains(name),
            "{unchanged}"
        );
    }
    assert!(
        !changed.contains("reuseaddr") && !changed.contains("[0].ssl"),
        "{changed}"
    );
}

#[test]
fn only_a_session_expiry_that_was_written_is_translated() {
    let others = "gateway.mqttsn.listeners.udp.a.bind = 1884, zones.long.mqtt.session_expiry_interval = 3d\n";
    let implied = emqx(others).unwrap();
    implied.assert_has(&json!({
        "mqtt.session_expiry_interval": null,
        "zones.long.mqtt.session_expiry_interval": "3d",
        "gateway.mqttsn.session_expiry_interval": null,
    }));
    implied.assert_notes(&["differs: mqtt.session_expiry_interval:"]);
    let written = emqx(&format!("{others}mqtt.session_expiry_interval = 2h")).unwrap();
    written.assert_has(&json!({"mqtt.session_expiry_interval": "2h", "gateway.mqttsn.session_expiry_interval": null}));
    assert!(
        !written
            .notes
            .contains("differs: mqtt.session_expiry_interval")
    );
}

#[test]
fn chains_do_not_come_to_share_their_built_in_users() {
    for scope in ["listeners.ws.default", "gateway.stomp"] {
        let own = format!("{scope}.authentication = [{USERS}]\n");
        assert!(emqx(&own).is_ok());
        let both = emqx(&format!("{own}authentication = [{USERS}]"));
        assert_fails(both, &format!("{scope}.authentication[0]: Skein has one"));
    }
}

#[test]
fn clients_of_a_proxy_do_not_get_the_rules_of_its_address() {
    let local = json!(["127.0.0.0/8", "::1"]);
    for (who, trusted) in [
        ("{ipaddr, \"127.0.0.1\"}", &local),
        ("{client, \"c\"}", &json!(null)),
    ] {
        let result = with_acl("# Defaults", &format!("{{allow, {who}, all, [\"#\"]}}.")).unwrap();
        result.assert_has(&json!({"listeners.ws.default.trusted_proxies": trusted}));
        assert!(!result.notes.contains("X-Forwarded-For"), "{who}");
    }
    for effect in ["allow", "deny"] {
        let acl = format!("{{{effect}, {{ipaddr, \"10.0.0.0/8\"}}, all, [\"#\"]}}.");
        assert_fails(
            with_acl("# Defaults", &acl),
            "listeners.ws.default: ACL rules name addresses",
        );
        assert!(with_acl("listeners.ws.default.enable = false", &acl).is_ok());
        let listed = with_acl(
            "listeners.ws.default.trusted_proxies = [\"10.1.1.1\"]",
            &acl,
        );
        listed
            .unwrap()
            .assert_has(&json!({"listeners.ws.default.trusted_proxies": ["10.1.1.1"]}));
    }
    let sent = emqx(&format!(
        "authentication = [{{{SERVICE}, body.ip = \"${{peerhost}}\"}}]"
    ));
    assert!(sent.unwrap().notes.contains("X-Forwarded-For"));
}

#[test]
fn an_optional_certificate_does_not_authenticate_every_name() {
    for is_required in [false, true] {
        let text = format!(
            "mqtt.peer_cert_as_username = cn
             listeners {{ tcp.default.enable = false, ws.default.enable = false }}
             listeners.ssl.default.ssl_options {{ certfile = a, verify = verify_peer, fail_if_no_peer_cert = {is_required} }}"
        );
        let result = with_acl(&text, "{deny, {user, \"guest\"}, all, [\"#\"]}.");
        assert_eq!(result.is_ok(), is_required);
    }
}

#[test]
fn tls_is_off_only_where_the_file_says_so() {
    for (enable, expected) in [("", json!(true)), ("enable = false,", json!(null))] {
        let result = emqx(&format!(
            "authentication = [{{mechanism = password_based, backend = redis, redis_type = single, server = db,
               cmd = \"HMGET u password_hash\", ssl {{ {enable} cacertfile = \"/ca\" }} }}]"
        ));
        let result = result.unwrap();
        assert_eq!(result.at("authentication.0.database.ssl"), expected);
        assert_eq!(result.notes.contains("turn TLS on"), enable.is_empty());
    }
}

#[test]
fn system_topics_stay_open_only_if_the_file_says_so() {
    let rules = "{deny, all, publish, [\"a\"]}.";
    let written = with_acl("authorization.no_match = allow", rules).unwrap();
    assert!(written.text.contains("allow all subscribe $SYS/#"));
    let silent = emqx("authorization.sources = []").unwrap();
    assert!(!silent.text.contains("allow all subscribe $SYS/#"));
    silent.assert_notes(&["differs: $SYS/:"]);
}
