//! Test vectors of RFC 8448 section 3, and key usage limits.

use super::*;

const CLIENT_SECRET: &str = "9e40646ce79a7f9dc05af8889bce6552875afa0b06df0087f792ebb7c17504a5";
const SERVER_SECRET: &str = "a11af9f05531f856ad47116b45a950328204b4f44bfb6b3a4b4f1f3fcb631643";

/// The client's first record, with the bytes 0 to 49, and its `close_notify` behind it.
const CLIENT_RECORD: &str = "1703030043a23f7054b62c94d0affafe8228ba55cbefacea42f914aa66bcab3f\
    2b9819a8a5b46b395bd54a9a20441e2b62974e1f5a6292a2977014bd1e3deae63aeebb21694915e4";
const CLIENT_CLOSE: &str = "1703030013c9872760655666b74d7ff1153efd6db6d0b0e3";

/// The server's second record, with the same bytes; the first was a ticket.
const SERVER_RECORD: &str = "17030300432e937e11ef4ac740e538ad36005fc4a46932fc3225d05f82aa1b36\
    e30efaf97d90e6dffc602dcb501a59a8fcc49c4bf2e5f0a21c0047c2abf332540dd032e167c2955d";

fn bytes(text: &str) -> Vec<u8> {
    crate::files::decode_hex(text).unwrap().to_vec()
}

fn direction(cipher: Cipher, secret: &str) -> Direction {
    Direction::from_secret(cipher, Secret::new(&bytes(secret)).unwrap())
}

/// Encrypts `text` into one record.
fn seal(direction: &mut Direction, content: ContentType, text: &[u8]) -> Vec<u8> {
    let (head, tail) = (direction.head_bytes(), direction.tail_bytes());
    let mut record = [&vec![0; head], text, &vec![0; tail]].concat();
    direction.seal(&direction.expand(), content, &mut record);
    record
}

/// Decrypts a record into its content type and plaintext.
fn open(direction: &mut Direction, record: &[u8]) -> Option<(u8, Vec<u8>)> {
    let mut bytes = [b"before", record].concat();
    let key = direction.expand();
    let (content, size) = direction.open(&key, &mut bytes, 6).ok()?;
    Some((content, bytes[..size].to_vec()))
}

#[test]
fn records_match_rfc_8448() {
    let text = (0..50).collect::<Vec<u8>>();
    let mut sealing = direction(Cipher::Aes128Gcm, CLIENT_SECRET);
    let record = seal(&mut sealing, ContentType::ApplicationData, &text);
    assert_eq!(record, bytes(CLIENT_RECORD));
    let close = seal(&mut sealing, ContentType::Alert, &[1, 0]);
    assert_eq!(close, bytes(CLIENT_CLOSE));

    let mut opening = direction(Cipher::Aes128Gcm, SERVER_SECRET);
    opening.sequence = 1;
    assert_eq!(open(&mut opening, &bytes(SERVER_RECORD)), Some((23, text)));
}

#[test]
fn an_aes_key_is_exhausted_until_it_is_updated() {
    let mut direction = direction(Cipher::Aes256Gcm, &CLIENT_SECRET.repeat(2)[..96]);
    // Two full blocks, one partial block and the length block.
    seal(&mut direction, ContentType::ApplicationData, &[0; 40]);
    assert_eq!(direction.blocks, 4);
    direction.blocks = BLOCKS_PER_KEY_MAX;
    assert!(!direction.is_exhausted());
    seal(&mut direction, ContentType::ApplicationData, &[]);
    assert!(direction.is_exhausted());
    let old = direction.key;
    direction.update();
    assert!(!direction.is_exhausted() && direction.key != old && direction.sequence == 0);
}

#[test]
fn chacha20_has_no_usage_limit() {
    let mut direction = direction(Cipher::Chacha20Poly1305, CLIENT_SECRET);
    seal(&mut direction, ContentType::ApplicationData, &[0; 16_384]);
    assert_eq!((direction.blocks, direction.sequence), (0, 1));
}
