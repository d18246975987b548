//! Property tests.

use proptest::prelude::*;
use wire_framing::{
    CloseCode, Subprotocol, UpgradeRequest, WebSocket, WebSocketClient, WebSocketSettings,
};

use super::{BINARY, BINARY_BEGINS, CLOSE, ENDS, PING, PONG, REQUEST, TEXT, feed, frame, open};

/// Frames as clients send them, a few of them wrong.
fn any_frame() -> impl Strategy<Value = Vec<u8>> {
    let first = prop_oneof![
        8 => Just(BINARY),
        2 => Just(BINARY_BEGINS),
        2 => Just(ENDS),
        4 => Just(PING),
        2 => Just(PONG),
        1 => Just(CLOSE),
        1 => Just(TEXT),
        1 => any::<u8>(),
    ];
    let payload = prop_oneof![
        4 => prop::collection::vec(any::<u8>(), 0..9),
        1 => prop::collection::vec(any::<u8>(), 120..140),
    ];
    (first, payload).prop_map(|(first, payload)| frame(first, &payload))
}

/// What a side does in a conversation.
#[derive(Clone, Debug)]
enum Turn {
    Client(Vec<u8>),
    Server(Vec<u8>),
}

fn any_turn() -> impl Strategy<Value = Turn> {
    let payload = || prop::collection::vec(any::<u8>(), 0..300);
    prop_oneof![
        payload().prop_map(Turn::Client),
        payload().prop_map(Turn::Server)
    ]
}

proptest! {
    /// Read boundaries never change the outcome.
    #[test]
    fn frames_may_be_cut_anywhere(
        frames in prop::collection::vec(any_frame(), 0..12), cut in 1..200_usize,
    ) {
        let (stream, settings) = (frames.concat(), WebSocketSettings::default());
        let whole = feed(&mut open(), &stream, usize::MAX, &settings);
        let pieces = feed(&mut open(), &stream, cut, &settings);
        prop_assert_eq!(&whole, &pieces);
        prop_assert!(whole.plain.len() + whole.reply.len() <= stream.len(), "nothing is blown up");
    }

    /// The same of requests, and of those that are a little wrong.
    #[test]
    fn requests_may_be_cut_anywhere(
        at in 0..REQUEST.len(), byte in any::<u8>(), cut in 1..400_usize, max in 1..400_usize,
    ) {
        let settings = WebSocketSettings { request_bytes_max: max, ..WebSocketSettings::default() };
        let mut request = REQUEST.as_bytes().to_vec();
        request[at] = byte;
        let whole = feed(&mut WebSocket::new(), &request, usize::MAX, &settings);
        let pieces = feed(&mut WebSocket::new(), &request, cut, &settings);
        prop_assert_eq!(whole, pieces);
    }

    /// Both sides agree: what one sends the other gets, in order, whatever the seed and the cuts.
    #[test]
    fn client_and_server_understand_each_other(
        turns in prop::collection::vec(any_turn(), 0..12), seed in any::<u64>(), cut in 1..99_usize,
    ) {
        let request = UpgradeRequest {
            host: "a", path: "/mqtt", subprotocol: Subprotocol::Mqtt, headers: &[],
        };
        let (mut up, mut down, mut plain) = (Vec::new(), Vec::new(), Vec::new());
        let mut client = WebSocketClient::connect(&request, seed, &mut up);
        let mut server = WebSocket::new();
        let settings = WebSocketSettings::default();
        let mut turns = turns.into_iter();
        let mut expected = Vec::new();
        loop {
            for piece in up.chunks(cut) {
                server.receive(piece, &settings, &mut plain, &mut down).unwrap();
            }
            up.clear();
            for piece in down.chunks(cut) {
                client.receive(piece, &mut plain, &mut up).unwrap();
            }
            down.clear();
            prop_assert!(client.is_open() && server.is_open());
            prop_assert_eq!(&plain, &expected);
            match turns.next() {
                Some(Turn::Client(payload)) => {
                    client.send(&payload, &mut up);
                    expected.extend(payload);
                }
                Some(Turn::Server(payload)) => {
                    server.send(&payload, &mut down);
                    expected.extend(payload);
                }
                None => break,
            }
        }
        server.close(CloseCode::GOING_AWAY, &mut down);
        let closed = client.receive(&down, &mut plain, &mut up).unwrap().unwrap();
        prop_assert_eq!(closed.code, Some(CloseCode::GOING_AWAY));
        let received = server.receive(&up, &settings, &mut plain, &mut down).unwrap();
        prop_assert_eq!(received.close, Some(closed));
    }
}
