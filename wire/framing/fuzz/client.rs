//! Any bytes from a server, before and after the upgrade.

use wire_framing::{
    ClientError, PeerClose, Subprotocol, UpgradeRequest, WebSocket, WebSocketClient,
    WebSocketSettings,
};

const REQUEST: UpgradeRequest<'_> = UpgradeRequest {
    host: "a",
    path: "/mqtt",
    subprotocol: Subprotocol::Mqtt,
    headers: &[],
};

/// Payload, reply and result of a connection's whole life.
type Outcome = (Vec<u8>, Vec<u8>, Result<Option<PeerClose>, ClientError>);

fn feed(pieces: impl Iterator<Item = impl AsRef<[u8]>>) -> Outcome {
    let (mut plain, mut reply) = (Vec::new(), Vec::new());
    let mut client = WebSocketClient::connect(&REQUEST, 7, &mut Vec::new());
    let mut close = None;
    for piece in pieces {
        match client.receive(piece.as_ref(), &mut plain, &mut reply) {
            Ok(received) => close = close.or(received),
            Err(error) => return (plain, reply, Err(error)),
        }
    }
    (plain, reply, Ok(close))
}

/// Checks that a stream gives the same result whole and in chunks, sized by its first byte.
///
/// # Panics
///
/// If an invariant of the crate is violated.
pub fn client(bytes: &[u8]) {
    let Some((&cut, stream)) = bytes.split_first() else {
        return;
    };
    let (mut sent, mut answer) = (Vec::new(), Vec::new());
    let _ = WebSocketClient::connect(&REQUEST, 7, &mut sent);
    let settings = WebSocketSettings::default();
    let received = WebSocket::new().receive(&sent, &settings, &mut Vec::new(), &mut answer);
    assert!(received.is_ok(), "both sides are ours");
    for start in [&b""[..], &answer] {
        let stream = [start, stream].concat();
        let pieces = feed(stream.chunks(usize::from(cut).max(1)));
        assert_eq!(feed([&stream].into_iter()), pieces, "cuts change nothing");
    }
}
