//! The client's side of one TLS connection: records in, records out.

use std::sync::Arc;

use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::pki_types::ServerName;
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus,
};
use rustls::{ClientConfig, Error, HandshakeKind};

/// Estimated overhead per record. An underestimate only causes a retry.
const RECORD_OVERHEAD: usize = 64;

/// Maximum plaintext size of a record.
const RECORD_CONTENT: usize = 16 * 1024;

pub(super) struct TlsClient {
    connection: UnbufferedClientConnection,
    /// A partial record. rustls keeps offsets into it, so it must start the input of every call.
    partial: Vec<u8>,
    /// Set after an error; rustls must not be called again.
    is_broken: bool,
}

impl TlsClient {
    /// Creates a connection and writes the `ClientHello` to `wire`.
    pub(super) fn new(
        config: &Arc<ClientConfig>,
        name: ServerName<'static>,
        wire: &mut Vec<u8>,
    ) -> Result<Self, Error> {
        let mut client = Self {
            connection: UnbufferedClientConnection::new(Arc::clone(config), name)?,
            partial: Vec::new(),
            is_broken: false,
        };
        client.receive(&mut [], &mut Vec::new(), wire)?;
        Ok(client)
    }

    /// The partial TLS record that must precede the next input.
    pub(super) fn partial(&self) -> &[u8] {
        &self.partial
    }

    /// Decrypts `bytes`, which start with any partial record, into `plain`, and appends replies to
    /// `wire`. Returns whether the broker sent `close_notify`.
    pub(super) fn receive(
        &mut self,
        bytes: &mut [u8],
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<bool, Error> {
        self.partial = Vec::new();
        let (mut taken, mut is_over) = (0, false);
        loop {
            let UnbufferedStatus { discard, state } =
                self.connection.process_tls_records(&mut bytes[taken..]);
            taken += discard;
            match state {
                Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record?;
                        taken += record.discard;
                        plain.extend_from_slice(record.payload);
                    }
                }
                Ok(ConnectionState::EncodeTlsData(mut data)) => encode(&mut data, wire),
                Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
                Ok(ConnectionState::PeerClosed) => is_over = true,
                Ok(_) => break,
                Err(error) => {
                    self.send_alert(&mut bytes[taken..], wire);
                    self.is_broken = true;
                    return Err(error);
                }
            }
        }
        self.partial = bytes[taken..].to_vec();
        Ok(is_over)
    }

    /// Appends the records that carry `plain` to `wire`. Nothing can be sent before the handshake.
    pub(super) fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) {
        let records = plain.len() / RECORD_CONTENT + 1;
        let room = plain.len() + records * RECORD_OVERHEAD;
        self.write(wire, room, |traffic, room| traffic.encrypt(plain, room));
    }

    /// Appends `close_notify` to `wire`.
    pub(super) fn close(&mut self, wire: &mut Vec<u8>) {
        self.write(wire, RECORD_OVERHEAD, |traffic, room| {
            traffic.queue_close_notify(room)
        });
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    pub(super) fn is_resumed(&self) -> bool {
        self.connection.handshake_kind() == Some(HandshakeKind::Resumed)
    }

    /// Advances the connection until it accepts application data, then appends the output of `write` to
    /// `wire`. `room` is an estimate of its size.
    fn write(
        &mut self,
        wire: &mut Vec<u8>,
        room: usize,
        mut write: impl FnMut(&mut WriteTraffic<'_>, &mut [u8]) -> Result<usize, EncryptError>,
    ) {
        let mut taken = 0;
        while !self.is_broken {
            let UnbufferedStatus { discard, state } = self
                .connection
                .process_tls_records(&mut self.partial[taken..]);
            taken += discard;
            match state {
                Ok(ConnectionState::WriteTraffic(mut traffic)) => {
                    append(wire, room, |room| {
                        write(&mut traffic, room).map_err(|error| required_buffer_size(&error))
                    });
                    break;
                }
                Ok(ConnectionState::EncodeTlsData(mut data)) => encode(&mut data, wire),
                Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
                // A half-closed connection is still writable.
                Ok(ConnectionState::PeerClosed) => {}
                Ok(_) | Err(_) => break,
            }
        }
        self.partial.drain(..taken);
    }

    /// Appends the alert for an error to `wire`. `rest` is the unconsumed input.
    fn send_alert(&mut self, rest: &mut [u8], wire: &mut Vec<u8>) {
        // Without pending output, rustls would parse the failed input again.
        while self.connection.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(mut data)) =
                self.connection.process_tls_records(rest).state
        {
            encode(&mut data, wire);
        }
    }
}

type WriteTraffic<'a> = rustls::unbuffered::WriteTraffic<'a, ClientConnectionData>;

/// Appends the output of `write` to `wire`. Retries with more space on `Err(Some(size))`, and gives
/// up on `Err(None)`.
fn append(
    wire: &mut Vec<u8>,
    mut room: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<usize, Option<usize>>,
) {
    let before = wire.len();
    loop {
        wire.resize(before + room, 0);
        match write(&mut wire[before..]) {
            Ok(written) => return wire.truncate(before + written),
            Err(Some(needed)) if needed > room => room = needed,
            Err(_) => return wire.truncate(before),
        }
    }
}

/// Appends a handshake or alert record to `wire`.
fn encode(data: &mut EncodeTlsData<'_, ClientConnectionData>, wire: &mut Vec<u8>) {
    append(wire, 0, |room| {
        data.encode(room).map_err(|error| match error {
            EncodeError::InsufficientSize(error) => Some(error.required_size),
            EncodeError::AlreadyEncoded => None,
        })
    });
}

fn required_buffer_size(error: &EncryptError) -> Option<usize> {
    match error {
        EncryptError::InsufficientSize(error) => Some(error.required_size),
        EncryptError::EncryptExhausted => None,
    }
}
