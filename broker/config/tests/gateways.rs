//! `gateway`: listeners, mount points and authenticators.

use broker_config::{Config, load};

fn read(text: &str) -> Result<Config, String> {
    let loaded = load(None, [("SKEIN__GATEWAY".to_owned(), text.to_owned())]);
    loaded.map(|it| it.config).map_err(|it| it.to_string())
}

#[test]
fn listeners_inherit_from_their_gateway() {
    let text = "{lwm2m {listeners.udp.a {}, listeners.udp.b {bind = 0, mountpoint = b}, \
                authentication {backend = built_in_database}}, \
                stomp {enable = false, listeners.ws.c {}}}";
    let config = read(text).unwrap();
    let open = config.listening().skip(1);
    let open: Vec<_> = open
        .map(|it| format!("{it} {}", it.config.mountpoint))
        .collect();
    assert_eq!(open, ["lwm2m:udp:a lwm2m/${clientid}/", "lwm2m:udp:b b"]);
    let own: Vec<_> = config.listeners_with_own_chain().collect();
    assert_eq!(own, ["lwm2m:udp:a", "lwm2m:udp:b"]);
}

#[test]
fn mistakes_name_their_key() {
    for (text, expected) in [
        (
            "{stomp.listeners.udp.a {}}",
            "unknown key `gateway.stomp.listeners.udp`",
        ),
        (
            "{coap.listeners.dtls.a {}}",
            "`gateway.coap.listeners.dtls.a.dtls_options.certfile` is required",
        ),
        (
            "{coap.listeners.dtls.a.dtls_options {psk_file = k, ciphers = x}}",
            "dtls_options.ciphers` is not supported",
        ),
        (
            "{coap.listeners.udp {a {}, b {}}}",
            "which is already used by `gateway.coap.listeners.udp.a.bind`",
        ),
        (
            "{coap {listeners.udp.a {}, authentication {file = f, listeners = \"tcp:default\"}}}",
            "`gateway.coap.authentication[0].listeners` refers to `tcp:default`",
        ),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

/// A device has had its acknowledgement, so the gateway needs the broker's to repeat a refused report.
#[test]
fn lwm2m_reports_are_acknowledged_by_default() {
    let loaded = load(
        None,
        [("SKEIN__GATEWAY".to_owned(), "{lwm2m {}}".to_owned())],
    )
    .unwrap();
    for (name, qos) in [
        ("command", "0"),
        ("notify", "1"),
        ("register", "1"),
        ("response", "1"),
        ("update", "1"),
    ] {
        let path = format!("gateway.lwm2m.translators.{name}.qos");
        let value = loaded.values.iter().find(|it| it.path == path);
        assert_eq!(value.expect(&path).text, qos);
    }
}
