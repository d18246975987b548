//! The two messages of the cookie exchange, RFC 6347 section 4.2.1.

/// Length of a cookie.
pub(super) const COOKIE_BYTES: usize = 16;

const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const HELLO_VERIFY_REQUEST: u8 = 3;
const DTLS_1_0: [u8; 2] = [254, 255];
const DTLS_1_2: [u8; 2] = [254, 253];

/// The start of a `ClientHello`, which must be in its first fragment.
pub(super) struct ClientHello<'a> {
    record_sequence: &'a [u8],
    pub(super) random: &'a [u8; 32],
    pub(super) cookie: &'a [u8],
}

impl<'a> ClientHello<'a> {
    pub(super) fn parse(datagram: &'a [u8]) -> Option<Self> {
        let (record, rest) = datagram.split_first_chunk::<13>()?;
        let rest = rest.get(..usize::from(u16::from_be_bytes([record[11], record[12]])))?;
        let (message, body) = rest.split_first_chunk::<12>()?;
        let is_epoch_zero = record[..2] == [HANDSHAKE, 254] && record[3..5] == [0, 0];
        if !is_epoch_zero || message[0] != CLIENT_HELLO || message[6..9] != [0; 3] {
            return None;
        }
        let (random, rest) = body.get(2..)?.split_first_chunk()?;
        let (session_id_length, rest) = rest.split_first()?;
        let (length, rest) = rest.get(usize::from(*session_id_length)..)?.split_first()?;
        Some(Self {
            record_sequence: &record[5..11],
            random,
            cookie: rest.get(..usize::from(*length))?,
        })
    }

    /// The `HelloVerifyRequest` that answers it.
    pub(super) fn verify_request(&self, cookie: &[u8]) -> Vec<u8> {
        let body = [&DTLS_1_0[..], &[length(cookie)], cookie].concat();
        first_message(HELLO_VERIFY_REQUEST, self.record_sequence, &body)
    }

    /// A synthetic first `ClientHello`, without a cookie. It is fed to OpenSSL so that its sequence
    /// numbers include the cookie exchange, which it did not see.
    pub(super) fn predecessor(&self) -> Vec<u8> {
        // No session ID, no cookie, one suite, no compression.
        let rest = [0, 0, 0, 2, 0xC0, 0xA8, 1, 0];
        let body = [&DTLS_1_2[..], self.random, &rest].concat();
        first_message(CLIENT_HELLO, &[0; 6], &body)
    }
}

/// A record of epoch 0 with the unfragmented handshake message number 0.
fn first_message(kind: u8, record_sequence: &[u8], body: &[u8]) -> Vec<u8> {
    let size = length(body);
    let message = [kind, 0, 0, size, 0, 0, 0, 0, 0, 0, 0, size];
    let record = [HANDSHAKE, DTLS_1_0[0], DTLS_1_0[1], 0, 0];
    [
        &record[..],
        record_sequence,
        &[0, size + 12],
        &message,
        body,
    ]
    .concat()
}

fn length(bytes: &[u8]) -> u8 {
    u8::try_from(bytes.len()).expect("the messages made here are short")
}
