//! How connections end, from either side.

use wire_framing::{CloseCode, FrameError, PeerClose, WebSocket, WebSocketSettings};

use super::{BINARY, CLOSE, PING, PONG, REQUEST, bare, farewell, feed, frame, open};

const MESSAGE: &[u8] = b"too late";

#[test]
fn after_our_close_the_client_is_heard_no_more_but_for_its_close() {
    let mut socket = open();
    let mut out = Vec::new();
    socket.close(CloseCode::GOING_AWAY, &mut out);
    assert_eq!(out, farewell(CloseCode::GOING_AWAY));
    socket.close(CloseCode::NORMAL, &mut out);
    socket.send(MESSAGE, &mut out);
    assert_eq!(
        out,
        farewell(CloseCode::GOING_AWAY),
        "nothing follows a close frame"
    );
    assert!(!socket.is_open());

    let code = CloseCode::GOING_AWAY.number().to_be_bytes();
    let frames = [
        frame(BINARY, MESSAGE),
        frame(PING, b"?"),
        frame(CLOSE, &code),
    ];
    let outcome = feed(
        &mut socket,
        &frames.concat(),
        3,
        &WebSocketSettings::default(),
    );
    assert_eq!(outcome.plain, b"");
    assert_eq!(
        outcome.reply,
        bare(PONG, b"?"),
        "its close is not answered again"
    );
    let close = Some(PeerClose {
        code: Some(CloseCode::GOING_AWAY),
    });
    assert_eq!(outcome.result.unwrap().close, close);
}

#[test]
fn a_fault_after_our_close_is_told_to_the_caller_only() {
    let mut socket = open();
    socket.close(CloseCode::NORMAL, &mut Vec::new());
    let settings = WebSocketSettings::default();
    let outcome = feed(&mut socket, &bare(BINARY, MESSAGE), 64, &settings);
    assert_eq!(outcome.result, Err(FrameError::Masking.into()));
    assert_eq!(outcome.reply, b"");
}

#[test]
fn what_follows_the_end_is_ignored() {
    let settings = WebSocketSettings::default();
    let mut socket = open();
    assert!(
        feed(&mut socket, &[0xff; 14], 64, &settings)
            .result
            .is_err()
    );
    let outcome = feed(&mut socket, &frame(BINARY, MESSAGE), 64, &settings);
    assert_eq!((outcome.plain.len(), outcome.reply.len()), (0, 0));
    assert!(outcome.result.unwrap().close.is_none());
    let mut out = Vec::new();
    socket.close(CloseCode::NORMAL, &mut out);
    socket.send(MESSAGE, &mut out);
    assert_eq!(out, b"");
}

#[test]
fn before_the_upgrade_goodbye_is_said_in_http() {
    let goodbye = |code| {
        let (mut socket, mut out) = (WebSocket::new(), Vec::new());
        let settings = WebSocketSettings::default();
        feed(&mut socket, b"GET /mq", 64, &settings);
        socket.send(MESSAGE, &mut out);
        assert_eq!(out, b"", "there is nothing to send a message over");
        socket.close(code, &mut out);
        let outcome = feed(&mut socket, REQUEST.as_bytes(), 64, &settings);
        assert_eq!(outcome.reply, b"", "it is over");
        String::from_utf8(out).unwrap()
    };
    assert!(goodbye(CloseCode::POLICY_VIOLATION).starts_with("HTTP/1.1 408 Request Timeout\r\n"));
    assert!(goodbye(CloseCode::GOING_AWAY).starts_with("HTTP/1.1 503 Service Unavailable\r\n"));
}
