//! The client's side, against golden bytes and against the server's side.

use wire_framing::{
    ClientError, CloseCode, FrameError, PeerClose, Subprotocol, UpgradeRequest, WebSocket,
    WebSocketClient, WebSocketSettings,
};

use super::{BINARY, CLOSE, PING, close_frame, frame, unmasked};

const REQUEST: UpgradeRequest<'_> = UpgradeRequest {
    host: "broker.example:8083",
    path: "/mqtt",
    subprotocol: Subprotocol::Mqtt,
    headers: &[],
};

/// A client and the server's answer to its request.
fn connect(
    request: &UpgradeRequest<'_>,
    settings: &WebSocketSettings,
) -> (WebSocketClient, Vec<u8>) {
    let (mut sent, mut answer) = (Vec::new(), Vec::new());
    let client = WebSocketClient::connect(request, 7, &mut sent);
    let received = WebSocket::new().receive(&sent, settings, &mut Vec::new(), &mut answer);
    assert!(received.unwrap().upgrade.is_some());
    (client, answer)
}

/// The payload, reply and result of one call.
type Outcome = (Vec<u8>, Vec<u8>, Result<Option<PeerClose>, ClientError>);

fn receive(client: &mut WebSocketClient, bytes: &[u8]) -> Outcome {
    let (mut plain, mut reply) = (Vec::new(), Vec::new());
    let result = client.receive(bytes, &mut plain, &mut reply);
    (plain, reply, result)
}

fn open() -> WebSocketClient {
    let (mut client, answer) = connect(&REQUEST, &WebSocketSettings::default());
    assert!(!client.is_open());
    assert_eq!(receive(&mut client, &answer), (vec![], vec![], Ok(None)));
    assert!(client.is_open());
    client
}

#[test]
fn v5_6_0_0_3_the_request_offers_mqtt() {
    let mut sent = Vec::new();
    let request = UpgradeRequest {
        headers: &[("Authorization", "Basic eDp5")],
        ..REQUEST
    };
    let _ = WebSocketClient::connect(&request, 7, &mut sent);
    let text = String::from_utf8(sent).unwrap();
    assert!(text.starts_with("GET /mqtt HTTP/1.1\r\nHost: broker.example:8083\r\n"));
    assert!(text.contains("\r\nSec-WebSocket-Protocol: mqtt\r\n"));
    assert!(text.ends_with("\r\nAuthorization: Basic eDp5\r\n\r\n"));
    let mut other = Vec::new();
    let _ = WebSocketClient::connect(&request, 8, &mut other);
    assert_ne!(text.as_bytes(), other, "another seed makes another key");
}

#[test]
fn an_old_server_is_asked_for_its_subprotocol() {
    let request = UpgradeRequest {
        subprotocol: Subprotocol::MqttV31,
        ..REQUEST
    };
    let (mut client, answer) = connect(&request, &WebSocketSettings::default());
    assert_eq!(receive(&mut client, &answer).2, Ok(None));
    assert!(client.is_open());
}

#[test]
fn answers_that_do_not_fit_the_request_are_refused() {
    let run = |from: &str, to: &str| {
        let (mut client, answer) = connect(&REQUEST, &WebSocketSettings::default());
        let answer = String::from_utf8(answer).unwrap().replace(from, to);
        let result = receive(&mut client, answer.as_bytes()).2;
        assert!(!client.is_open());
        result.unwrap_err()
    };
    assert_eq!(run("101", "404"), ClientError::Refused { status: 404 });
    assert_eq!(run("HTTP/1.1", "HTTP/9.1"), ClientError::Malformed);
    assert_eq!(run("HTTP/1.1", "\x20\x02"), ClientError::Malformed);
    assert_eq!(run("Accept: ", "Accept: A"), ClientError::Accept);
    assert_eq!(
        run("Upgrade: websocket", "Upgrade: h2c"),
        ClientError::Accept
    );
    assert_eq!(
        run("Connection: Upgrade", "Connection: close"),
        ClientError::Accept
    );
    assert_eq!(
        run("Protocol: mqtt", "Protocol: chat"),
        ClientError::Subprotocol
    );
    assert_eq!(
        run("Sec-WebSocket-Protocol: mqtt\r\n", ""),
        ClientError::Subprotocol
    );
    let extension = "\r\nSec-WebSocket-Extensions: permessage-deflate\r\n\r\n";
    assert_eq!(run("\r\n\r\n", extension), ClientError::Extension);
    let long = format!("\r\nServer: {}\r\n\r\n", "a".repeat(16 * 1024));
    assert_eq!(run("\r\n\r\n", &long), ClientError::TooLarge);
}

#[test]
fn messages_are_masked_each_with_a_mask_of_its_own() {
    let mut client = open();
    let mut sent = Vec::new();
    client.send(&[0; 8], &mut sent);
    client.send(&[0; 8], &mut sent);
    let (first, second) = sent.split_at(14);
    assert_eq!((first[0], first[1]), (BINARY, 0x88));
    // The payload is zero, so the mask shows.
    assert_eq!(first[2..6], first[6..10]);
    assert_ne!(first[2..6], second[2..6]);
    assert_ne!(first[2..6], [0; 4]);
}

#[test]
fn the_server_may_not_mask() {
    let (_, reply, result) = receive(&mut open(), &frame(BINARY, b"Hello"));
    assert_eq!(result, Err(ClientError::Frame(FrameError::Masking)));
    assert_eq!(
        (reply[0], reply[1]),
        (CLOSE, 0x82),
        "a masked close frame with a code"
    );
}

#[test]
fn pings_are_answered_and_messages_passed_on() {
    let mut server = super::open();
    let frames = [unmasked(BINARY, b"Hello"), unmasked(PING, b"ping")].concat();
    let (plain, reply, result) = receive(&mut open(), &frames);
    assert_eq!((&plain[..], result), (&b"Hello"[..], Ok(None)));
    let (mut plain, mut none) = (Vec::new(), Vec::new());
    let settings = WebSocketSettings::default();
    let received = server.receive(&reply, &settings, &mut plain, &mut none);
    assert!(
        received.is_ok() && plain.is_empty() && none.is_empty(),
        "a pong needs no answer"
    );
}

#[test]
fn either_side_may_close() {
    let normal = PeerClose {
        code: Some(CloseCode::NORMAL),
    };
    let mut client = open();
    let (_, reply, result) = receive(&mut client, &close_frame(CloseCode::NORMAL));
    assert_eq!(result, Ok(Some(normal)));
    assert_eq!(reply.len(), 8);
    assert!(!client.is_open());

    let (mut client, mut server, mut sent) = (open(), super::open(), Vec::new());
    client.close(CloseCode::NORMAL, &mut sent);
    let (mut plain, mut reply) = (Vec::new(), Vec::new());
    let settings = WebSocketSettings::default();
    let received = server
        .receive(&sent, &settings, &mut plain, &mut reply)
        .unwrap();
    assert_eq!(received.close, Some(normal));
    assert_eq!(receive(&mut client, &reply).2, Ok(Some(normal)));
}
