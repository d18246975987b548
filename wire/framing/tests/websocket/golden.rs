//! The examples of RFC 6455, section 5.7, and malformed variants.

use wire_framing::{CloseCode, FrameError, MessageHead};

use super::{
    BINARY, BINARY_BEGINS, CONTINUES, ENDS, MASK, PING, PONG, TEXT, close_frame, exchange, feed,
    frame, open, unmasked,
};

/// Asserts that `frames` fail the connection with this error and close code.
#[track_caller]
fn refused(frames: &[Vec<u8>], error: FrameError, code: CloseCode) {
    let outcome = exchange(frames);
    assert_eq!(outcome.result, Err(error.into()));
    assert_eq!(outcome.reply, close_frame(code));
}

#[test]
fn a_masked_message_is_passed_on() {
    let hello = [
        0x82, 0x85, 0x37, 0xfa, 0x21, 0x3d, 0x7f, 0x9f, 0x4d, 0x51, 0x58,
    ];
    let outcome = exchange(&[hello.to_vec()]);
    assert_eq!(
        (&outcome.plain[..], &outcome.reply[..]),
        (&b"Hello"[..], &[][..])
    );
    assert_eq!(
        frame(BINARY, b"Hello"),
        hello,
        "the frames of these tests are right"
    );
}

#[test]
fn v5_6_0_0_1_text_ends_the_connection() {
    let hello = [
        0x81, 0x85, 0x37, 0xfa, 0x21, 0x3d, 0x7f, 0x9f, 0x4d, 0x51, 0x58,
    ];
    refused(
        &[hello.to_vec()],
        FrameError::Text,
        CloseCode::UNSUPPORTED_DATA,
    );
    let fragment = frame(TEXT & 0x7f, b"Hel");
    refused(&[fragment], FrameError::Text, CloseCode::UNSUPPORTED_DATA);
}

#[test]
fn v5_6_0_0_2_packets_may_span_frames_and_share_them() {
    // Two PINGREQ, cut in the middle of each.
    let frames = [&[0xc0][..], &[0x00, 0xc0], &[0x00]];
    let frames = frames.map(|part| frame(BINARY, part));
    assert_eq!(exchange(&frames).plain, [0xc0, 0x00, 0xc0, 0x00]);
}

#[test]
fn fragments_are_joined() {
    let outcome = exchange(&[frame(BINARY_BEGINS, b"Hel"), frame(ENDS, b"lo")]);
    assert_eq!(outcome.plain, b"Hello");
    assert!(outcome.result.unwrap().close.is_none());
}

#[test]
fn a_ping_is_answered_with_its_payload() {
    let pong = [0x8a, 0x05, 0x48, 0x65, 0x6c, 0x6c, 0x6f];
    assert_eq!(exchange(&[frame(PING, b"Hello")]).reply, pong);
}

#[test]
fn an_unmasked_frame_is_refused() {
    let ping = vec![0x89, 0x05, 0x48, 0x65, 0x6c, 0x6c, 0x6f];
    refused(&[ping], FrameError::Masking, CloseCode::PROTOCOL_ERROR);
    refused(
        &[unmasked(BINARY, b"")],
        FrameError::Masking,
        CloseCode::PROTOCOL_ERROR,
    );
}

#[test]
fn lengths_have_three_forms() {
    assert_eq!(MessageHead::new(125)[..], [0x82, 125]);
    assert_eq!(MessageHead::new(126)[..], [0x82, 126, 0, 126]);
    assert_eq!(MessageHead::new(256)[..], [0x82, 0x7e, 0x01, 0x00]);
    assert_eq!(MessageHead::new(65_535)[..], [0x82, 126, 0xff, 0xff]);
    assert_eq!(
        MessageHead::new(65_536)[..],
        [0x82, 0x7f, 0, 0, 0, 0, 0, 1, 0, 0]
    );
    let mut out = Vec::new();
    open().send(&[7; 256], &mut out);
    assert_eq!(out, unmasked(BINARY, &[7; 256]));
}

#[test]
fn padded_lengths_are_refused() {
    let malformed = |length: &[u8]| {
        let frame = [&[BINARY], length, &MASK].concat();
        refused(&[frame], FrameError::Length, CloseCode::PROTOCOL_ERROR);
    };
    malformed(&[0xfe, 0, 125]);
    malformed(&[0xff, 0, 0, 0, 0, 0, 0, 0xff, 0xff]);
    malformed(&[0xff, 0x80, 0, 0, 0, 0, 1, 0, 0]);
}

#[test]
fn frames_and_messages_have_limits() {
    let settings = wire_framing::WebSocketSettings {
        frame_bytes_max: 10,
        message_bytes_max: 15,
        ..wire_framing::WebSocketSettings::default()
    };
    let run = |frames: &[Vec<u8>]| {
        let outcome = feed(&mut open(), &frames.concat(), 4, &settings);
        (outcome.plain.len(), outcome.result.map(|_| ()))
    };
    let too_large = Err(FrameError::TooLarge.into());
    let (begin, end) = (frame(BINARY_BEGINS, &[1; 10]), frame(ENDS, &[1; 5]));
    assert_eq!(
        run(&[begin.clone(), end.clone(), begin.clone(), end]),
        (30, Ok(()))
    );
    assert_eq!(run(&[frame(BINARY, &[1; 11])]), (0, too_large));
    assert_eq!(
        run(&[begin.clone(), frame(CONTINUES, &[1; 6])]),
        (10, too_large)
    );
    // An announcement near the largest number does not wrap around.
    let huge = [&[ENDS, 0xff], &(u64::MAX >> 1).to_be_bytes()[..], &MASK].concat();
    assert_eq!(run(&[begin, huge]), (10, too_large));
}

#[test]
fn an_unasked_pong_is_ignored() {
    let outcome = exchange(&[frame(PONG, b"Hello"), frame(BINARY, b"x")]);
    assert_eq!((outcome.plain, outcome.reply), (b"x".to_vec(), vec![]));
}

#[test]
fn a_connection_is_small() {
    assert!(size_of::<wire_framing::WebSocket>() <= 64);
    assert!(size_of::<wire_framing::WebSocketClient>() <= 64);
}
