//! Any bytes from a client, before and after the upgrade.

use wire_framing::{Received, WebSocket, WebSocketError, WebSocketSettings};

const REQUEST: &[u8] = b"GET /mqtt HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\n\
    Connection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
    Sec-WebSocket-Protocol: mqtt\r\nSec-WebSocket-Version: 13\r\n\r\n";

/// The longest answer to a request.
const ANSWER_BYTES_MAX: usize = 256;

/// Payload, reply and result of a connection's whole life.
type Outcome = (Vec<u8>, Vec<u8>, Result<Received, WebSocketError>);

fn feed(pieces: impl Iterator<Item = impl AsRef<[u8]>>, settings: &WebSocketSettings) -> Outcome {
    let (mut plain, mut reply) = (Vec::new(), Vec::new());
    let (mut socket, mut all) = (WebSocket::new(), Received::default());
    for piece in pieces {
        match socket.receive(piece.as_ref(), settings, &mut plain, &mut reply) {
            Ok(received) => {
                all.upgrade = all.upgrade.or(received.upgrade);
                all.close = all.close.or(received.close);
            }
            Err(error) => return (plain, reply, Err(error)),
        }
    }
    (plain, reply, Ok(all))
}

/// Checks that a stream gives the same result whole and in chunks, sized by its first byte.
///
/// # Panics
///
/// If an invariant of the crate is violated.
pub fn server(bytes: &[u8]) {
    let Some((&cut, stream)) = bytes.split_first() else {
        return;
    };
    let settings = WebSocketSettings {
        subprotocol_required: cut % 2 == 0,
        proxies_trusted: cut % 3,
        request_bytes_max: 512,
        message_bytes_max: 1 << 20,
        ..WebSocketSettings::default()
    };
    for start in [&b""[..], REQUEST] {
        let stream = [start, stream].concat();
        let whole = feed([&stream].into_iter(), &settings);
        let pieces = feed(stream.chunks(usize::from(cut).max(1)), &settings);
        assert_eq!(whole, pieces, "cuts change nothing");
        let out = whole.0.len() + whole.1.len();
        assert!(
            out <= stream.len() + ANSWER_BYTES_MAX,
            "nothing is blown up"
        );
    }
}
