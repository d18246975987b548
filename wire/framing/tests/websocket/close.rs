//! How connections end, from either side.

use wire_framing::{CloseCode, FrameError, PeerClose, WebSocket, WebSocketSettings};

use super::{BINARY, CLOSE, PING, PONG, REQUEST, close_frame, feed, frame, open, unmasked};

const MESSAGE: &[u8] = b"too late";

#[test]
fn data_after_our_close_is_discarded() {
    let mut socket = open();
    let mut out = Vec::new();
    socket.close(CloseCode::GOING_AWAY, &mut out);
    assert_eq!(out, close_frame(CloseCode::GOING_AWAY));
    socket.close(CloseCode::NORMAL, &mut out);
    socket.send(MESSAGE, &mut out);
    assert_eq!(
        out,
        close_frame(CloseCode::GOING_AWAY),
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
        unmasked(PONG, b"?"),
        "its close is not answered again"
    );
    let close = Some(PeerClose {
        code: Some(CloseCode::GOING_AWAY),
    });
    assert_eq!(outcome.result.unwrap().close, close);
}

#[test]
fn an_error_after_our_close_sends_no_second_close_frame() {
    let mut socket = open();
    socket.close(CloseCode::NORMAL, &mut Vec::new());
    let settings = WebSocketSettings::default();
    let outcome = feed(&mut socket, &unmasked(BINARY, MESSAGE), 64, &settings);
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
fn closing_before_the_upgrade_sends_an_http_error() {
    let response = |code| {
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
    assert!(response(CloseCode::POLICY_VIOLATION).starts_with("HTTP/1.1 408 Request Timeout\r\n"));
    assert!(response(CloseCode::GOING_AWAY).starts_with("HTTP/1.1 503 Service Unavailable\r\n"));
}
