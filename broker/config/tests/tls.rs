//! TLS and certificate verification are never off by omission, and no secret of a request is shown.

use broker_config::{Changes, Effective, Export, Loaded, Protection};

use super::load::{errors, read};

const SERVER: &str = "certfile = c, keyfile = k";

fn value<'a>(loaded: &'a Loaded, path: &str) -> &'a str {
    let found = loaded.values.iter().find(|it| it.path == path);
    &found.expect(path).text
}

#[test]
fn a_ca_file_turns_tls_on_unless_that_is_written_as_off() {
    let text = r"
authentication = [
  {backend = redis, database.cacertfile = ca}
  {backend = redis, database {cacertfile = ca, ssl = false}}
  {backend = redis}
]
gateway.stomp.authentication = [{backend = ldap, ldap {base_dn = b, cacertfile = ca}}]
authorization.sources = [{type = mysql, database {certfile = c, keyfile = k}}]
connectors.mqtt.a {server = h, ssl.cacertfile = ca}
";
    let loaded = read("tls-implied", text).unwrap();
    for (path, expected) in [
        ("authentication[0].database.ssl", "true"),
        ("authentication[1].database.ssl", "false"),
        ("authentication[2].database.ssl", "false"),
        ("gateway.stomp.authentication[0].ldap.starttls", "true"),
        ("authorization.sources[0].database.ssl", "true"),
    ] {
        assert_eq!(value(&loaded, path), expected, "{path}");
    }
    assert!(value(&loaded, "connectors.mqtt.a").contains(r#""enable":true"#));
}

#[test]
fn a_ca_file_beside_an_http_url_is_refused() {
    let text = r#"
authentication = [
  {backend = http, http {url = "http://a", cacertfile = ca}}
  {mechanism = jwt, endpoint = "http://a", http.cacertfile = ca}
  {backend = http, http {url = "https://a", cacertfile = ca}}
]
authorization.sources = [{type = http, http {url = "http://a", cacertfile = ca}}]
opentelemetry {cacertfile = ca, logs.enable = true}
"#;
    let found = errors(read("tls-http", text));
    assert_eq!(found.len(), 4, "{found:#?}");
    assert!(found.iter().all(|it| it.contains("cacertfile` needs")));
}

#[test]
fn a_listener_with_a_ca_file_must_check_certificates_or_passwords() {
    let users = "authentication = [{backend = built_in_database}]";
    let anonymous = format!("{users}, authentication_settings.allow_anonymous = true");
    for (listener, options) in [
        ("listeners.ssl.a", "ssl_options"),
        ("gateway.coap.listeners.dtls.a", "dtls_options"),
    ] {
        let verify = format!("{options}.verify = verify_peer, enable_authn = false");
        for (own, rest, is_valid) in [
            ("", "", false),
            ("enable_authn = false", users, false),
            ("", anonymous.as_str(), false),
            ("", users, true),
            (verify.as_str(), "", true),
        ] {
            let text =
                format!("{listener} {{ {options} {{{SERVER}, cacertfile = ca}}\n{own} }}\n{rest}");
            let result = read("tls-listener", &text).map_err(|it| it.to_string());
            let is_refused = result.as_ref().is_err_and(|it| it.contains("is not used"));
            assert_eq!(
                (result.is_ok(), is_refused),
                (is_valid, !is_valid),
                "{text}"
            );
        }
    }
}

#[test]
fn a_file_must_name_what_it_turns_off() {
    let listener = format!("listeners.ssl.a.ssl_options {{ {SERVER}\n@ }}");
    let verified = listener.replace('@', "verify = verify_peer, cacertfile = ca\n@");
    for (text, on, off) in [
        (
            listener.as_str(),
            "verify = verify_peer, cacertfile = ca",
            "verify = verify_none",
        ),
        (verified.as_str(), "crlfiles = [crl]", "crlfiles = []"),
        (
            "connectors.mqtt.a { server = h\n@ }",
            "ssl.cacertfile = ca",
            "ssl.enable = false",
        ),
        (
            "connectors.s3.a { host = h\n@ }",
            "transport_options.ssl.enable = true",
            "transport_options.ssl.enable = false",
        ),
        (
            "authentication = [{ backend = redis\n@ }]",
            "database.ssl = true",
            "database.ssl = false",
        ),
        (
            "authorization.sources = [{ type = ldap, ldap.base_dn = b\n@ }]",
            "ldap.starttls = true",
            "ldap.starttls = false",
        ),
        (
            "api { bind = 18083\n@ }",
            "ssl_options {certfile = c, keyfile = k}",
            "ssl_options.certfile = \"\"",
        ),
    ] {
        let load = |setting: &str| read("tls-kept", &text.replace('@', setting)).unwrap();
        let before = Protection::of(&load(on).config);
        let check = |setting: &str| {
            let after = load(setting);
            before.check_written_out(&after.config, &after.values)
        };
        assert_eq!((check(on), check(off)), (Ok(()), Ok(())), "{text}");
        assert!(check("").is_err(), "{text}");
    }
}

#[test]
fn a_remote_api_without_https_gets_a_warning_unless_that_is_written() {
    for (text, count) in [
        ("api.bind = 18083", 1),
        ("api {bind = 18083, ssl_options.certfile = \"\"}", 0),
    ] {
        assert_eq!(read("tls-api", text).unwrap().warnings.len(), count);
    }
}

#[test]
fn no_secret_of_an_export_is_shown() {
    let text = r#"
connectors.http.a {url = "https://chat/hush", headers {x-team = hush, accept = "text/plain"}}
actions.http.a {connector = a, parameters {path = "/hush", body = "token=hush"}}
authentication = [{backend = http, http {url = "https://a", headers.x-team = hush}}]
"#;
    let loaded = read("tls-shown", text).unwrap();
    let export = Export::of(&loaded.written, &Changes::default(), [], false).unwrap();
    assert_eq!(export.secrets.len(), 5);
    let shown = loaded.values.iter().map(Effective::masked);
    let shown: String = shown.map(|it| it.text).collect();
    assert!(!shown.contains("hush"), "{shown}");
    assert!(shown.contains("https://chat/******") && shown.contains("text/plain"));
}
