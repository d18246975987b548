//! Key updates and usage limits between two record layers.

use super::*;
use crate::direction::Cipher;
use crate::limits::BLOCKS_PER_KEY_MAX;
use crate::secret::Secret;

/// Both sides of a TLS 1.3 connection.
fn pair() -> (Traffic, Traffic) {
    let direction = |byte| {
        let secret = Secret::new(&[byte; 32]).unwrap();
        Direction::from_secret(Cipher::Aes128Gcm, secret)
    };
    (
        Traffic::new(direction(1), direction(2)),
        Traffic::new(direction(2), direction(1)),
    )
}

/// Both sides of a TLS 1.2 connection.
fn tls12_pair(cipher: Cipher) -> (Traffic, Traffic) {
    let direction = |byte| {
        let key = vec![byte; cipher.key_bytes()];
        Direction::from_key(cipher, &key, [byte; 12]).unwrap()
    };
    (
        Traffic::new(direction(1), direction(2)),
        Traffic::new(direction(2), direction(1)),
    )
}

/// Transfers `text` and returns its size on the wire.
fn send(from: &mut Traffic, to: &mut Traffic, text: &[u8]) -> Result<usize, TlsError> {
    let (mut wire, mut plain, mut answer) = (Vec::new(), Vec::new(), Vec::new());
    from.send(text, &mut wire)?;
    to.receive(&wire, &mut plain, &mut answer)?;
    assert!(plain == text && answer.is_empty());
    Ok(wire.len())
}

/// Size of a `KeyUpdate` record.
const KEY_UPDATE_BYTES: usize = 5 + 5 + 1 + 16;

#[test]
fn an_exhausted_send_key_is_updated() {
    let (mut server, mut client) = pair();
    let baseline = send(&mut server, &mut client, b"text").unwrap();
    server.send.blocks = BLOCKS_PER_KEY_MAX + 1;
    let renewing = send(&mut server, &mut client, b"text").unwrap();
    assert_eq!(renewing, baseline + KEY_UPDATE_BYTES);
    assert_eq!(send(&mut server, &mut client, b"text"), Ok(baseline));
    assert_eq!(send(&mut client, &mut server, b"text"), Ok(baseline));
    // Data staged before the update is encrypted with the new key.
    server.send.blocks = BLOCKS_PER_KEY_MAX + 1;
    let (mut staged, mut wire, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    server.stage(b"text", 0, &mut staged);
    assert_eq!(server.seal(&mut staged, &mut wire), Ok(4));
    assert_eq!(wire.len(), KEY_UPDATE_BYTES);
    wire.append(&mut staged);
    client.receive(&wire, &mut plain, &mut staged).unwrap();
    assert_eq!(plain, b"text");
}

#[test]
fn an_exhausted_receive_key_causes_one_update_request() {
    let (mut server, mut client) = pair();
    let baseline = send(&mut server, &mut client, b"text").unwrap();
    server.receive.blocks = BLOCKS_PER_KEY_MAX + 1;
    let asking = send(&mut server, &mut client, b"text").unwrap();
    assert_eq!(asking, baseline + KEY_UPDATE_BYTES);
    assert_eq!(send(&mut server, &mut client, b"text"), Ok(baseline));
    let answering = send(&mut client, &mut server, b"text").unwrap();
    assert_eq!(answering, baseline + KEY_UPDATE_BYTES);
    assert!(!server.receive.is_exhausted());
    assert_eq!(send(&mut client, &mut server, b"text"), Ok(baseline));
}

#[test]
fn tls_1_2_closes_only_when_the_send_key_is_exhausted() {
    let (mut server, mut client) = tls12_pair(Cipher::Aes128Gcm);
    server.receive.blocks = BLOCKS_PER_KEY_MAX + 1;
    send(&mut server, &mut client, b"text").unwrap();
    server.send.blocks = BLOCKS_PER_KEY_MAX + 1;
    let (mut wire, mut plain) = (Vec::new(), Vec::new());
    assert_eq!(
        server.send(b"text", &mut wire),
        Err(TlsError::KeysExhausted)
    );
    let progress = client.receive(&wire, &mut plain, &mut Vec::new());
    assert_eq!(progress, Ok(Progress::PeerClosed));
    assert!(plain.is_empty());

    let (mut server, mut client) = tls12_pair(Cipher::Chacha20Poly1305);
    send(&mut server, &mut client, &vec![7; 100_000]).unwrap();
    assert_eq!(server.send.blocks, 0);
}
