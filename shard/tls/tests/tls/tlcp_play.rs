//! Runs a TLCP session with one change that a script describes, for the fuzz target and its corpus.
//!
//! | byte | meaning |
//! | --- | --- |
//! | 0 | the cipher suite |
//! | 1 | what changes: 0 to 4 a message body, 5 to 7 the bytes of a flight, 8 an encrypted record |
//! | 2 | how: XOR, replace the rest, or insert; for 8 the content type |
//! | 3, 4 | the offset |
//! | rest | the data |

use shard_tls::{ClientCertificates, Progress, TlsAcceptor, TlsError};

use crate::client::acceptor;
use crate::sm_authority::{SmAuthority, SmIdentity};
use crate::tlcp_client::{
    CERTIFICATE, CERTIFICATE_VERIFY, CLIENT_HELLO, CLIENT_KEY_EXCHANGE, FINISHED, SUITES, Tlcp,
};

const MESSAGES: [u8; 5] = [
    CLIENT_HELLO,
    CERTIFICATE,
    CLIENT_KEY_EXCHANGE,
    CERTIFICATE_VERIFY,
    FINISHED,
];
const TEXT: &[u8] = b"CONNECT";
const DATA_BYTES_MAX: usize = 16_000;

thread_local! {
    static LISTENER: (TlsAcceptor, [SmIdentity; 2]) = {
        let authority = SmAuthority::new();
        let mut settings = authority.settings();
        settings.client_certificates = ClientCertificates::Required(authority.trust());
        (acceptor(&settings), authority.pair("device"))
    };
}

/// Panics if the server does, fails without an alert, accepts a certificate that was not issued, or
/// releases plaintext that the client did not encrypt.
pub(crate) fn play(script: &[u8]) {
    let &[suite, target, how, high, low, ref data @ ..] = script else {
        return;
    };
    let (target, data) = (
        usize::from(target % 9),
        &data[..data.len().min(DATA_BYTES_MAX)],
    );
    let change = |place: usize, bytes: &mut Vec<u8>| {
        let offset = usize::from(u16::from_be_bytes([high, low])).min(bytes.len());
        match how % 3 {
            _ if place != target => {}
            0 => bytes[offset..]
                .iter_mut()
                .zip(data)
                .for_each(|(byte, mask)| *byte ^= mask),
            1 => drop(bytes.splice(offset.., data.iter().copied())),
            _ => drop(bytes.splice(offset..offset, data.iter().copied())),
        }
    };
    let edit = |kind, body: &mut Vec<u8>| {
        change(MESSAGES.iter().position(|it| *it == kind).unwrap(), body);
    };
    LISTENER.with(|(acceptor, pair)| {
        let mut client = Tlcp::new(acceptor, SUITES[usize::from(suite % 4)], pair);
        let mut hello = client.hello(&edit);
        change(5, &mut hello);
        if deliver(&mut client, &hello).is_none() || !client.wire.starts_with(&[22, 1, 1]) {
            return;
        }
        let mut flight = client.second_flight(&edit).concat();
        change(6, &mut flight);
        if deliver(&mut client, &flight) != Some(Progress::Established) {
            return assert_eq!(client.plain, []);
        }
        let presented = client.server.peer().unwrap().certificate.as_ref();
        assert_eq!(presented.unwrap().der(), pair[0].der);
        let (content, text) = if target == 8 { (how, data) } else { (23, TEXT) };
        let mut record = client.seal(content, text);
        change(7, &mut record);
        deliver(&mut client, &record);
        assert!(client.plain.is_empty() || (content == 23 && client.plain == text));
    });
}

fn deliver(client: &mut Tlcp, bytes: &[u8]) -> Option<Progress> {
    client.wire.clear();
    let outcome = client.deliver(bytes);
    let needs_no_alert = matches!(outcome, Ok(_) | Err(TlsError::PeerAlert(_)));
    assert!(needs_no_alert || !client.wire.is_empty(), "{outcome:?}");
    outcome.ok()
}
