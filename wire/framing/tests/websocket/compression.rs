//! Compressed messages: `permessage-deflate`.

use wire_framing::{
    CloseCode, Compressor, FrameError, WebSocket, WebSocketError, WebSocketSettings,
};

use super::{
    BINARY, BINARY_BEGINS, CONTINUES, ENDS, Outcome, PING, REQUEST, TEXT, close_frame, feed, frame,
    unmasked,
};

/// The bit that says that a message is compressed.
const COMPRESSED: u8 = 0x40;

/// "Hello" as RFC 7692 packs it in section 7.2.3.1.
const HELLO: [u8; 7] = [0xf2, 0x48, 0xcd, 0xc9, 0xc9, 0x07, 0x00];

fn settings() -> WebSocketSettings {
    WebSocketSettings {
        compression: true,
        ..WebSocketSettings::default()
    }
}

/// A connection whose client offered `extensions`, and what the server chose.
fn offer(extensions: &str, settings: &WebSocketSettings) -> (WebSocket, Option<String>) {
    let lines = format!("Sec-WebSocket-Extensions: {extensions}\r\nHost:");
    let request = REQUEST.replace("Host:", &lines);
    let mut socket = WebSocket::new();
    let outcome = feed(&mut socket, request.as_bytes(), 64, settings);
    let answer = String::from_utf8(outcome.reply).unwrap();
    let chosen = answer.split_once("Sec-WebSocket-Extensions: ");
    let chosen = chosen.and_then(|(_, rest)| rest.split_once("\r\n"));
    (socket, chosen.map(|(chosen, _)| chosen.to_owned()))
}

fn exchange_with(frames: &[Vec<u8>], settings: &WebSocketSettings) -> Outcome {
    let run = |cut| {
        let (mut socket, _) = offer("permessage-deflate", settings);
        feed(&mut socket, &frames.concat(), cut, settings)
    };
    let whole = run(usize::MAX);
    for cut in [1, 2, 7, 1021] {
        assert_eq!(run(cut), whole, "cut {cut}");
    }
    whole
}

fn exchange(frames: &[Vec<u8>]) -> Outcome {
    exchange_with(frames, &settings())
}

#[test]
fn the_first_offer_that_fits_is_accepted() {
    const PLAIN: &str =
        "permessage-deflate; server_no_context_takeover; client_no_context_takeover";
    let chosen = |extensions: &str| offer(extensions, &settings()).1;
    assert_eq!(chosen("permessage-deflate").as_deref(), Some(PLAIN));
    // As browsers offer it.
    assert_eq!(
        chosen("permessage-deflate; client_max_window_bits").as_deref(),
        Some(PLAIN)
    );
    let several = "x-webkit-deflate-frame, permessage-deflate;server_max_window_bits=\"12\"; \
        client_max_window_bits=12; server_no_context_takeover, permessage-deflate";
    let bits = format!("{PLAIN}; server_max_window_bits=12");
    assert_eq!(chosen(several), Some(bits));
    for wrong in [
        "permessage-bzip2",
        "permessage-deflate; server_max_window_bits",
        "permessage-deflate; server_max_window_bits=7",
        "permessage-deflate; client_max_window_bits=16",
        "permessage-deflate; client_no_context_takeover=1",
        "permessage-deflate; client_no_context_takeover; client_no_context_takeover",
        "permessage-deflate; unheard_of",
    ] {
        assert_eq!(chosen(wrong), None, "{wrong}");
    }
}

#[test]
fn without_the_setting_there_is_no_compression() {
    let settings = WebSocketSettings::default();
    let (mut socket, chosen) = offer("permessage-deflate", &settings);
    assert_eq!(chosen, None);
    let mut out = Vec::new();
    socket.send_compressed(&[7; 100], &mut Compressor::new(6), &mut out);
    assert_eq!(out, unmasked(BINARY, &[7; 100]));
    let outcome = feed(
        &mut socket,
        &frame(BINARY | COMPRESSED, &HELLO),
        64,
        &settings,
    );
    assert_eq!(outcome.result, Err(FrameError::ReservedBits.into()));
}

#[test]
fn the_rfc_examples_decompress() {
    assert_eq!(
        exchange(&[frame(BINARY | COMPRESSED, &HELLO)]).plain,
        b"Hello"
    );
    // In two frames with a ping between them, and the end apart.
    let frames = [
        frame(BINARY_BEGINS | COMPRESSED, &HELLO[..3]),
        frame(PING, b"?"),
        frame(CONTINUES, &HELLO[3..]),
        frame(ENDS, b""),
        frame(BINARY, b"!"),
    ];
    assert_eq!(exchange(&frames).plain, b"Hello!");
    // Not compressed at all, with a final block, and in two blocks.
    for packed in [
        &[
            0x00, 0x05, 0x00, 0xfa, 0xff, 0x48, 0x65, 0x6c, 0x6c, 0x6f, 0x00,
        ][..],
        &[0xf3, 0x48, 0xcd, 0xc9, 0xc9, 0x07, 0x00, 0x00],
        &[
            0xf2, 0x48, 0x05, 0x00, 0x00, 0x00, 0xff, 0xff, 0xca, 0xc9, 0xc9, 0x07, 0x00,
        ],
    ] {
        let frames = [frame(BINARY | COMPRESSED, packed), frame(BINARY, b"!")];
        assert_eq!(exchange(&frames).plain, b"Hello!", "{packed:02x?}");
    }
}

#[test]
fn only_the_first_frame_of_a_message_says_that_it_is_compressed() {
    let refused = |frames: &[Vec<u8>], error: FrameError| {
        assert_eq!(exchange(frames).result, Err(WebSocketError::Frame(error)));
    };
    let begin = frame(BINARY_BEGINS | COMPRESSED, &HELLO[..3]);
    refused(
        &[begin, frame(ENDS | COMPRESSED, &HELLO[3..])],
        FrameError::ReservedBits,
    );
    refused(&[frame(PING | COMPRESSED, b"")], FrameError::ReservedBits);
    refused(&[frame(BINARY | 0x20, b"")], FrameError::ReservedBits);
    refused(&[frame(TEXT | COMPRESSED, &HELLO)], FrameError::Text);
}

#[test]
fn invalid_compressed_data_is_refused() {
    let outcome = exchange(&[frame(BINARY | COMPRESSED, &[0xff; 20])]);
    assert_eq!(outcome.result, Err(FrameError::Compression.into()));
    assert_eq!(outcome.reply, close_frame(CloseCode::INVALID_DATA));
}

#[test]
fn decompressed_size_is_limited() {
    let zeros = vec![0; 100_000];
    let (mut socket, _) = offer("permessage-deflate", &settings());
    let mut out = Vec::new();
    socket.send_compressed(&zeros[..32_768], &mut Compressor::new(9), &mut out);
    assert!(out.len() < 100, "{} bytes", out.len());
    let packed = &out[2..];
    let run = |unpacked_bytes_max| {
        let settings = WebSocketSettings {
            unpacked_bytes_max,
            ..settings()
        };
        let message = frame(BINARY | COMPRESSED, packed);
        let outcome = exchange_with(&[message.clone(), message], &settings);
        (outcome.plain.len(), outcome.result.map(|_| ()))
    };
    assert_eq!(run(32_768), (65_536, Ok(())));
    assert_eq!(run(32_767), (32_767, Err(FrameError::TooLarge.into())));
}

#[test]
fn one_call_decompresses_a_bounded_amount() {
    let (mut socket, _) = offer("permessage-deflate", &settings());
    let mut out = Vec::new();
    socket.send_compressed(&vec![0; 32_768], &mut Compressor::new(9), &mut out);
    // 64 MiB in 2,048 messages.
    let stream = frame(BINARY | COMPRESSED, &out[2..]).repeat(2048);
    let (mut bytes, mut unpacked, mut calls) = (&stream[..], 0, 0);
    while !bytes.is_empty() {
        let mut plain = Vec::new();
        let received = socket.receive(bytes, &settings(), &mut plain, &mut out);
        bytes = &bytes[bytes.len() - received.unwrap().left..];
        assert!(plain.len() <= 512 << 10, "{} bytes", plain.len());
        (unpacked, calls) = (unpacked + plain.len(), calls + 1);
    }
    assert_eq!(unpacked, 64 << 20);
    assert!(calls <= 64 << 2, "{calls} calls");
}

#[test]
fn messages_are_compressed_within_the_window_that_the_client_has() {
    let text = b"the same again and ".repeat(1000);
    let mut compressor = Compressor::new(6);
    for (extensions, window) in [
        ("permessage-deflate", 32_768),
        ("permessage-deflate; server_max_window_bits=9", 512),
    ] {
        let (mut socket, _) = offer(extensions, &settings());
        let mut out = Vec::new();
        socket.send_compressed(&text, &mut compressor, &mut out);
        assert!(out.len() < text.len() / 4);
        // A server's frames with masks are a client's, and unpack to the same.
        let (mut frames, mut rest) = (Vec::new(), &out[..]);
        while let [first, size @ 0..=125, after @ ..] = rest {
            let (payload, after) = after.split_at(usize::from(*size));
            frames.push(frame(*first, payload));
            rest = after;
        }
        assert_eq!((rest.len(), frames.len()), (0, text.len().div_ceil(window)));
        assert_eq!(exchange(&frames).plain, text);
    }
}

#[test]
fn incompressible_data_is_sent_uncompressed() {
    let (mut socket, _) = offer("permessage-deflate", &settings());
    let (mut compressor, mut out) = (Compressor::new(6), Vec::new());
    socket.send_compressed(&[0xc0, 0x00], &mut compressor, &mut out);
    assert_eq!(out, unmasked(BINARY, &[0xc0, 0x00]));
    socket.close(CloseCode::NORMAL, &mut Vec::new());
    out.clear();
    socket.send_compressed(&[7; 100], &mut compressor, &mut out);
    assert_eq!(out, b"", "nothing follows a close frame");
}
