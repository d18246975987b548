//! The cases of the Autobahn test suite, sections 1 to 10, by their numbers.
//!
//! Binary frames replace the suite's text frames, which MQTT forbids.

use wire_framing::{CloseCode, FrameError, PeerClose};

use super::{
    BINARY, BINARY_BEGINS, CLOSE, CONTINUES, ENDS, Outcome, PING, PONG, TEXT, close_frame,
    exchange, feed, frame, open, unmasked,
};

/// Asserts that the connection stays open, with this payload and reply.
#[track_caller]
fn stays_open(frames: &[Vec<u8>], plain: &[u8], reply: &[Vec<u8>]) {
    let outcome = exchange(frames);
    assert_eq!(outcome.plain, plain);
    assert_eq!(outcome.reply, reply.concat());
    assert_eq!(outcome.result.map(|received| received.close), Ok(None));
}

/// Asserts that the connection fails with `error` after this payload.
#[track_caller]
fn fails(frames: &[Vec<u8>], plain: &[u8], error: FrameError) {
    let outcome = exchange(frames);
    assert_eq!(outcome.result, Err(error.into()));
    assert_eq!(outcome.plain, plain);
    assert!(outcome.reply.ends_with(&close_frame(error.close_code())));
}

/// Asserts that the client's close is answered with `reply`, and nothing after it.
#[track_caller]
fn closes(frames: &[Vec<u8>], plain: &[u8], reply: &[Vec<u8>]) -> Option<CloseCode> {
    let outcome = exchange(frames);
    assert_eq!(outcome.plain, plain);
    assert_eq!(outcome.reply, reply.concat());
    let close = outcome.result.unwrap().close;
    close.expect("the client closed").code
}

fn close(payload: &[u8]) -> Vec<u8> {
    frame(CLOSE, payload)
}

#[test]
fn case_1_1_text_is_refused() {
    for size in [0, 125, 126, 127, 128, 65_535, 65_536] {
        let text = [frame(TEXT, &vec![b'*'; size])];
        fails(&text, b"", FrameError::Text);
    }
}

#[test]
fn case_1_2_messages_of_any_size_are_passed_on() {
    for size in [0, 125, 126, 127, 128, 65_535, 65_536] {
        let payload = vec![0xfe; size];
        stays_open(&[frame(BINARY, &payload)], &payload, &[]);
    }
}

#[test]
fn case_2_1_to_2_4_and_2_6_pings_are_answered() {
    for payload in [
        &b""[..],
        b"Hello, world!",
        &[0x00, 0xff, 0xfe, 0xfd],
        &[0xfe; 125],
    ] {
        stays_open(&[frame(PING, payload)], b"", &[unmasked(PONG, payload)]);
    }
}

#[test]
fn case_2_5_a_ping_of_126_bytes_fails() {
    fails(&[frame(PING, &[0xfe; 126])], b"", FrameError::Control);
}

#[test]
fn case_2_7_to_2_9_unasked_pongs_are_ignored() {
    stays_open(&[frame(PONG, b"")], b"", &[]);
    stays_open(&[frame(PONG, b"unsolicited")], b"", &[]);
    let frames = [frame(PONG, b"unsolicited"), frame(PING, b"ping")];
    stays_open(&frames, b"", &[unmasked(PONG, b"ping")]);
}

#[test]
fn case_2_10_and_2_11_ten_pings_get_ten_pongs_in_order() {
    let payloads = (0..10_u8).map(|number| [b'p', number]);
    let asked = payloads.clone().map(|payload| frame(PING, &payload));
    let answers = payloads.map(|payload| unmasked(PONG, &payload));
    stays_open(
        &asked.collect::<Vec<_>>(),
        b"",
        &answers.collect::<Vec<_>>(),
    );
}

#[test]
fn case_3_reserved_bits_fail() {
    for bits in 1..8 {
        let (reserved, message) = (bits << 4, frame(BINARY, b"Hello"));
        for first in [BINARY, BINARY_BEGINS, PING, PONG, CLOSE] {
            let frames = [
                message.clone(),
                frame(first | reserved, b""),
                frame(PING, b""),
            ];
            fails(&frames, b"Hello", FrameError::ReservedBits);
        }
    }
}

#[test]
fn case_4_reserved_opcodes_fail() {
    for opcode in [3, 4, 5, 6, 7, 11, 12, 13, 14, 15] {
        for payload in [&b""[..], b"Hello"] {
            let frames = [
                frame(BINARY, b"Hello"),
                frame(0x80 | opcode, payload),
                frame(PING, b""),
            ];
            fails(&frames, b"Hello", FrameError::ReservedOpcode { opcode });
        }
    }
}

#[test]
fn case_5_1_and_5_2_fragmented_control_frames_fail() {
    for first in [PING, PONG] {
        let frames = [frame(first & 0x7f, b"fragment1"), frame(ENDS, b"fragment2")];
        fails(&frames, b"", FrameError::Control);
    }
}

#[test]
fn case_5_3_to_5_8_control_frames_may_stand_between_fragments() {
    let [begin, end] = [
        frame(BINARY_BEGINS, b"fragment1"),
        frame(ENDS, b"fragment2"),
    ];
    stays_open(&[begin.clone(), end.clone()], b"fragment1fragment2", &[]);
    let frames = [begin, frame(PING, b"ping"), end];
    stays_open(&frames, b"fragment1fragment2", &[unmasked(PONG, b"ping")]);
}

#[test]
fn case_5_9_to_5_17_a_continuation_of_nothing_fails() {
    for first in [ENDS, CONTINUES] {
        let frames = [frame(first, b"non-continuation"), frame(BINARY, b"Hello")];
        fails(&frames, b"", FrameError::Fragment);
        let whole = [
            frame(BINARY_BEGINS, b"a"),
            frame(ENDS, b"b"),
            frame(first, b"c"),
        ];
        fails(&whole, b"ab", FrameError::Fragment);
    }
}

#[test]
fn case_5_18_a_message_inside_another_fails() {
    let frames = [
        frame(BINARY_BEGINS, b"fragment1"),
        frame(BINARY, b"fragment2"),
    ];
    fails(&frames, b"fragment1", FrameError::Fragment);
}

#[test]
fn case_5_19_and_5_20_pings_are_answered_before_the_message_ends() {
    let frames = [
        frame(BINARY_BEGINS, b"fragment1"),
        frame(CONTINUES, b"fragment2"),
        frame(PING, b"pongme 1!"),
        frame(CONTINUES, b"fragment3"),
        frame(CONTINUES, b"fragment4"),
        frame(PING, b"pongme 2!"),
        frame(ENDS, b"fragment5"),
    ];
    let pongs = [unmasked(PONG, b"pongme 1!"), unmasked(PONG, b"pongme 2!")];
    stays_open(
        &frames,
        b"fragment1fragment2fragment3fragment4fragment5",
        &pongs,
    );
}

#[test]
fn case_6_binary_messages_need_not_be_utf_8() {
    let invalid = b"\xce\xba\xe1\xbd\xb9\xcf\x83\xce\xbc\xce\xb5\xed\xa0\x80edited";
    stays_open(&[frame(BINARY, invalid)], invalid, &[]);
    fails(&[frame(TEXT, invalid)], b"", FrameError::Text);
}

#[test]
fn case_7_1_what_follows_a_close_is_ignored() {
    let normal = 1000_u16.to_be_bytes();
    let reply = [unmasked(CLOSE, &normal)];
    let hello = frame(BINARY, b"Hello World!");
    closes(&[hello.clone(), close(&normal)], b"Hello World!", &reply);
    for after in [
        close(&normal),
        frame(PING, b""),
        hello.clone(),
        unmasked(0xff, b""),
    ] {
        closes(&[close(&normal), after], b"", &reply);
    }
    let frames = [
        frame(BINARY_BEGINS, b"fragment1"),
        close(&normal),
        frame(ENDS, b"fragment2"),
    ];
    closes(&frames, b"fragment1", &reply);
    let large = vec![b'*'; 256 * 1024];
    closes(
        &[
            frame(BINARY, &large),
            hello,
            close(&normal),
            frame(PING, b""),
        ],
        &[&large[..], b"Hello World!"].concat(),
        &reply,
    );
}

#[test]
fn case_7_3_close_frames_have_a_code_and_a_reason_or_nothing() {
    assert_eq!(closes(&[close(b"")], b"", &[unmasked(CLOSE, b"")]), None);
    fails(&[close(b"a")], b"", FrameError::CloseCode);
    for reason in [0, 4, 123] {
        let payload = [&1000_u16.to_be_bytes()[..], &vec![b'*'; reason]].concat();
        let code = closes(&[close(&payload)], b"", &[close_frame(CloseCode::NORMAL)]);
        assert_eq!(code, Some(CloseCode::NORMAL));
    }
    let long = [&1000_u16.to_be_bytes()[..], &[b'*'; 124]].concat();
    fails(&[close(&long)], b"", FrameError::Control);
}

#[test]
fn case_7_5_a_reason_that_is_not_utf_8_fails() {
    let reason = b"\xce\xba\xe1\xbd\xb9\xcf\x83\xce\xbc\xce\xb5\xed\xa0\x80edited";
    let payload = [&1000_u16.to_be_bytes()[..], reason].concat();
    fails(&[close(&payload)], b"", FrameError::CloseReason);
}

#[test]
fn case_7_7_valid_close_codes_are_returned() {
    let codes = [
        1000, 1001, 1002, 1003, 1007, 1008, 1009, 1010, 1011, 3000, 3999, 4000, 4999,
    ];
    for code in codes {
        let expected = CloseCode::new(code).unwrap();
        let found = closes(&[close(&code.to_be_bytes())], b"", &[close_frame(expected)]);
        assert_eq!(found, Some(expected));
    }
}

#[test]
fn case_7_9_and_7_13_invalid_close_codes_fail() {
    for code in [
        0, 999, 1004, 1005, 1006, 1016, 1100, 2000, 2999, 5000, 65_535_u16,
    ] {
        fails(&[close(&code.to_be_bytes())], b"", FrameError::CloseCode);
    }
}

/// Feeds 4 MiB in frames of `size` bytes, from a transport that cuts anywhere.
fn large(size: usize, cut: usize) -> Outcome {
    let payload = (0..=250).cycle().take(4 << 20).collect::<Vec<u8>>();
    let mut stream = Vec::with_capacity(payload.len() * 2);
    let mut first = BINARY_BEGINS;
    for part in payload.chunks(size) {
        stream.extend(frame(first, part));
        first = CONTINUES;
    }
    stream.extend(frame(ENDS, b""));
    let outcome = feed(
        &mut open(),
        &stream,
        cut,
        &wire_framing::WebSocketSettings::default(),
    );
    assert!(outcome.plain == payload, "size {size}, cut {cut}");
    outcome
}

#[test]
fn case_9_and_10_large_messages_come_through_in_frames_and_reads_of_any_size() {
    for (size, cut) in [(4 << 20, 1 << 16), (64, 4096), (1300, 64), (1 << 20, 997)] {
        let outcome = large(size, cut);
        assert_eq!(outcome.reply, b"");
        assert_eq!(outcome.result.unwrap().close, None::<PeerClose>);
    }
}
