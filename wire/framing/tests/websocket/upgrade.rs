//! Valid and invalid upgrade requests.

use std::net::IpAddr;

use wire_framing::{Origins, Upgrade, UpgradeError, WebSocket, WebSocketSettings};

use super::{BINARY, REQUEST, feed, frame};

fn with(change: impl FnOnce(&mut WebSocketSettings)) -> WebSocketSettings {
    let mut settings = WebSocketSettings::default();
    change(&mut settings);
    settings
}

/// The answer to `request`, the same however it is cut.
#[track_caller]
fn handshake(
    request: &str,
    settings: &WebSocketSettings,
) -> (Result<Upgrade, UpgradeError>, String) {
    let run = |cut| {
        let outcome = feed(&mut WebSocket::new(), request.as_bytes(), cut, settings);
        let result = match outcome.result {
            Ok(received) => Ok(received.upgrade.expect("the request is whole")),
            Err(wire_framing::WebSocketError::Upgrade(error)) => Err(error),
            Err(wire_framing::WebSocketError::Frame(error)) => unreachable!("{error}"),
        };
        (result, String::from_utf8(outcome.reply).unwrap())
    };
    let whole = run(usize::MAX);
    for cut in [1, 2, 3, 50] {
        assert_eq!(run(cut), whole, "cut {cut}");
    }
    whole
}

/// Asserts that `request` is refused with `error`, and that the answer says so.
#[track_caller]
fn refused(request: &str, settings: &WebSocketSettings, error: UpgradeError) -> String {
    let (result, answer) = handshake(request, settings);
    assert_eq!(result, Err(error), "{request}");
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(
        head.starts_with(&format!("HTTP/1.1 {} ", error.status())),
        "{head}"
    );
    assert!(head.contains("close\r\n"), "{head}");
    if !request.starts_with("HEAD ") {
        assert_eq!(body, format!("{error}\n"));
        assert!(
            head.ends_with(&format!("Content-Length: {}", body.len())),
            "{head}"
        );
    }
    answer
}

#[test]
fn the_example_of_the_standard_is_accepted() {
    let (result, answer) = handshake(REQUEST, &WebSocketSettings::default());
    let page = Upgrade {
        is_foreign: true,
        ..Upgrade::default()
    };
    assert_eq!(result, Ok(page));
    let expected = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
        Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n";
    assert_eq!(answer, expected);
}

#[test]
fn frames_may_follow_the_request_at_once() {
    let stream = [REQUEST.as_bytes(), &frame(BINARY, b"CONNECT")].concat();
    for cut in [1, 7, usize::MAX] {
        let settings = WebSocketSettings::default();
        let outcome = feed(&mut WebSocket::new(), &stream, cut, &settings);
        assert_eq!(outcome.plain, b"CONNECT");
        assert!(outcome.result.unwrap().upgrade.is_some());
    }
}

#[test]
fn targets_may_have_a_host_and_a_query() {
    let settings = WebSocketSettings::default();
    for target in [
        "/mqtt?token=a/b",
        "http://server.example.com/mqtt",
        "ws://a/mqtt?b",
    ] {
        let request = REQUEST.replacen("/mqtt", target, 1);
        assert!(handshake(&request, &settings).0.is_ok(), "{target}");
    }
    for target in [
        "/",
        "/mqtt/",
        "/mqttx",
        "*",
        "http://mqtt",
        "/a?/mqtt",
        "/a://b/mqtt",
    ] {
        refused(
            &REQUEST.replacen("/mqtt", target, 1),
            &settings,
            UpgradeError::Path,
        );
    }
    let elsewhere = with(|settings| "/a/b".clone_into(&mut settings.path));
    assert!(
        handshake(&REQUEST.replacen("/mqtt", "/a/b", 1), &elsewhere)
            .0
            .is_ok()
    );
    refused(REQUEST, &elsewhere, UpgradeError::Path);
}

#[test]
fn plain_requests_get_an_answer() {
    let settings = WebSocketSettings::default();
    let plain = "GET /mqtt HTTP/1.1\r\nHost: a\r\n\r\n";
    let answer = refused(plain, &settings, UpgradeError::NotAnUpgrade);
    assert!(answer.contains("\r\nUpgrade: websocket\r\n"));
    assert!(answer.contains("\r\nConnection: Upgrade, close\r\n"));
    refused(
        "GET /mqtt HTTP/1.0\r\n\r\n",
        &settings,
        UpgradeError::NotAnUpgrade,
    );
    refused(
        &REQUEST.replace("HTTP/1.1", "HTTP/1.0"),
        &settings,
        UpgradeError::NotAnUpgrade,
    );
    refused(
        "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
        &settings,
        UpgradeError::Path,
    );
    let answer = refused(
        &REQUEST.replace("GET", "POST"),
        &settings,
        UpgradeError::Method,
    );
    assert!(answer.contains("\r\nAllow: GET, HEAD\r\n"));
}

#[test]
fn a_head_request_gets_the_head_only() {
    let settings = WebSocketSettings::default();
    let get = refused(
        "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
        &settings,
        UpgradeError::Path,
    );
    let head = refused(
        "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n",
        &settings,
        UpgradeError::Path,
    );
    assert_eq!(head, get[..get.find("\r\n\r\n").unwrap() + 4]);
    let here = "HEAD /mqtt HTTP/1.1\r\nHost: a\r\n\r\n";
    assert!(refused(here, &settings, UpgradeError::NotAnUpgrade).ends_with("\r\n\r\n"));
}

#[test]
fn what_is_not_http_is_refused() {
    let settings = WebSocketSettings::default();
    for request in [
        // An MQTT CONNECT and a TLS hello are rejected at the first byte.
        "\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0",
        "\x16\x03\x01\x02\0\x01",
        "\r\nGET /mqtt HTTP/1.1\r\nHost: a\r\n\r\n",
        "GET /mqtt\r\n\r\n",
        "GET /mqtt HTTP/2.0\r\nHost: a\r\n\r\n",
        "GET /mqtt HTTP/1.1\r\n\r\n",
        "GET /mqtt HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n",
        "GET /mqtt HTTP/1.1\r\nHost: a\r\nno colon\r\n\r\n",
        "GET /mqtt HTTP/1.1\r\nHost: a\r\n folded\r\n\r\n",
        // A proxy could read this as two requests.
        "GET /mqtt HTTP/1.1\nHost: a\n\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
    ] {
        refused(request, &settings, UpgradeError::Malformed);
    }
}

#[test]
fn the_fields_of_the_standard_are_checked() {
    let settings = WebSocketSettings::default();
    let run = |from: &str, to: &str, error| refused(&REQUEST.replace(from, to), &settings, error);
    run(
        "Upgrade: websocket",
        "Upgrade: h2c",
        UpgradeError::NotAnUpgrade,
    );
    run(
        "Connection: Upgrade",
        "Connection: keep-alive",
        UpgradeError::NotAnUpgrade,
    );
    let answer = run("Version: 13", "Version: 8", UpgradeError::Version);
    assert!(answer.contains("\r\nSec-WebSocket-Version: 13\r\n"));
    run("Sec-WebSocket-Version: 13\r\n", "", UpgradeError::Version);
    run("dGhlIHNhbXBsZSBub25jZQ==", "", UpgradeError::Key);
    run(
        "dGhlIHNhbXBsZSBub25jZQ==",
        "dGhlIHNhbXBsZSBub25j",
        UpgradeError::Key,
    );
    run(
        "dGhlIHNhbXBsZSBub25jZQ==",
        "dGhlIHNhbXBsZSBub25j!Q==",
        UpgradeError::Key,
    );
    run(
        "Host:",
        "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nHost:",
        UpgradeError::Key,
    );
    for (from, to) in [
        ("Upgrade: websocket", "UPGRADE: foo, WebSocket"),
        ("Connection: Upgrade", "Connection: keep-alive, upgrade"),
        ("dGhlIHNhbXBsZSBub25jZQ==", "dGhlIHNhbXBsZSBub25jZf=="),
    ] {
        assert!(
            handshake(&REQUEST.replace(from, to), &settings).0.is_ok(),
            "{to}"
        );
    }
}

#[test]
fn v5_6_0_0_4_the_subprotocol_is_mqtt_where_it_is_offered() {
    let offer = |offer: &str, settings: &WebSocketSettings| {
        let request = REQUEST.replace("Sec-WebSocket-Protocol: chat, mqtt\r\n", offer);
        let (result, answer) = handshake(&request, settings);
        result.map(|_| {
            let chosen = answer.split_once("Sec-WebSocket-Protocol: ");
            chosen.map(|(_, rest)| rest.trim().to_owned())
        })
    };
    let settings = WebSocketSettings::default();
    let both = "Sec-WebSocket-Protocol: mqttv3.1\r\nSec-WebSocket-Protocol: mqtt\r\n";
    assert_eq!(offer(both, &settings), Ok(Some("mqtt".to_owned())));
    let old = "Sec-WebSocket-Protocol: mqttv3.1\r\n";
    assert_eq!(offer(old, &settings), Ok(Some("mqttv3.1".to_owned())));
    let other = "Sec-WebSocket-Protocol: chat\r\n";
    assert_eq!(offer(other, &settings), Err(UpgradeError::Subprotocol));
    assert_eq!(offer("", &settings), Err(UpgradeError::Subprotocol));
    let lenient = with(|settings| settings.subprotocol_required = false);
    assert_eq!(offer("", &lenient), Ok(None));
    assert_eq!(offer(other, &lenient), Err(UpgradeError::Subprotocol));
}

#[test]
fn origins_can_be_restricted() {
    let settings = |allowed: &str, absent_allowed| {
        let allowed = vec!["https://a.example".to_owned(), allowed.to_owned()];
        with(|settings| {
            settings.origins = Origins {
                allowed,
                absent_allowed,
                others_allowed: false,
            };
        })
    };
    assert!(
        handshake(REQUEST, &settings("HTTP://EXAMPLE.COM", false))
            .0
            .is_ok()
    );
    refused(
        REQUEST,
        &settings("http://example.com:8080", true),
        UpgradeError::Origin,
    );
    let absent = REQUEST.replace("Origin: http://example.com\r\n", "");
    assert!(
        handshake(&absent, &settings("http://b.example", true))
            .0
            .is_ok()
    );
    refused(
        &absent,
        &settings("http://b.example", false),
        UpgradeError::Origin,
    );
    let two = REQUEST.replace("Host:", "Origin: http://b.example\r\nHost:");
    refused(
        &two,
        &settings("http://example.com", true),
        UpgradeError::Origin,
    );
}

#[test]
fn only_local_and_listed_origins_are_not_foreign() {
    let settings = with(|settings| settings.origins.allowed = vec!["https://a.example".to_owned()]);
    let origin = "Origin: http://example.com\r\n";
    for (lines, expected) in [
        ("", false),
        ("Origin: http://localhost\r\n", false),
        ("Origin: http://localhost:3000\r\n", false),
        ("Origin: https://127.0.0.1:8443\r\n", false),
        ("Origin: http://[::1]\r\n", false),
        ("Origin: http://[::1]:3000\r\n", false),
        ("Origin: https://a.example\r\n", false),
        (origin, true),
        // Matching the Host header proves nothing under DNS rebinding.
        ("Origin: http://server.example.com\r\n", true),
        ("Origin: http://localhost.example.com\r\n", true),
        ("Origin: http://127.0.0.1.example.com\r\n", true),
        ("Origin: http://localhost:80@example.com\r\n", true),
        ("Origin: http://192.0.2.1\r\n", true),
        ("Origin: null\r\n", true),
        ("Origin: localhost\r\n", true),
        ("Origin:\r\n", true),
        (
            "Origin: http://localhost\r\nOrigin: http://example.com\r\n",
            true,
        ),
    ] {
        let upgrade = handshake(&REQUEST.replace(origin, lines), &settings).0;
        assert_eq!(upgrade.map(|it| it.is_foreign), Ok(expected), "{lines}");
    }
}

#[test]
fn forwarded_addresses_need_a_trusted_proxy() {
    let peer = |lines: &str, proxies_trusted| {
        let request = REQUEST.replace("Host:", &format!("{lines}\r\nHost:"));
        let settings = with(|settings| settings.proxies_trusted = proxies_trusted);
        let upgrade = handshake(&request, &settings).0.unwrap();
        (
            upgrade.address.map(|address: IpAddr| address.to_string()),
            upgrade.port,
        )
    };
    let forwarded = |address: &str, port| (Some(address.to_owned()), port);
    let lines = "X-Forwarded-For: 6.6.6.6, 192.0.2.1\r\nx-forwarded-for: 10.0.0.1\r\n\
        X-Forwarded-Port: 4711";
    assert_eq!(peer(lines, 0), (None, None));
    assert_eq!(peer(lines, 1), forwarded("10.0.0.1", Some(4711)));
    assert_eq!(peer(lines, 2), forwarded("192.0.2.1", Some(4711)));
    assert_eq!(peer(lines, 9), forwarded("6.6.6.6", Some(4711)));
    assert_eq!(
        peer("X-Forwarded-For: 2001:db8::1", 1),
        forwarded("2001:db8::1", None)
    );
    assert_eq!(
        peer("X-Forwarded-For: [2001:db8::1]", 1),
        forwarded("2001:db8::1", None)
    );
    assert_eq!(
        peer("X-Forwarded-For: [2001:db8::1]:99", 1),
        forwarded("2001:db8::1", Some(99))
    );
    assert_eq!(
        peer("X-Forwarded-For: 192.0.2.1:99", 1),
        forwarded("192.0.2.1", Some(99))
    );
    assert_eq!(peer("X-Forwarded-For: unknown", 1), (None, None));
    assert_eq!(peer("X-Forwarded-Port: 4711", 1), (None, None));
}

#[test]
fn requests_have_limits() {
    let exact = with(|settings| settings.request_bytes_max = REQUEST.len());
    assert!(handshake(REQUEST, &exact).0.is_ok());
    let less = with(|settings| settings.request_bytes_max = REQUEST.len() - 1);
    refused(REQUEST, &less, UpgradeError::TooLarge);
    // An endless line is refused without an end.
    refused(
        &"A".repeat(9000),
        &WebSocketSettings::default(),
        UpgradeError::TooLarge,
    );
    let lines = format!("{}Host:", "A: b\r\n".repeat(64));
    let many = REQUEST.replace("Host:", &lines);
    refused(&many, &WebSocketSettings::default(), UpgradeError::TooLarge);
}
