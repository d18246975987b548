//! The transport of the cluster handshake: TCP with optional TLS.

use core::time::Duration;
use std::io;

use shard_runtime::NodeStream;
use shard_tls::{MutualHandshake, Side, TlsStream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::tls::{ClusterTls, TlsFailure};

/// The size of a TLS record header.
const HEADER: usize = 5;

/// The content type of a TLS handshake record, which is the first byte that a TLS client sends.
const HANDSHAKE: u8 = 22;

/// The reply to a TLS client from a node without TLS.
const NO_TLS: [u8; 8] = *b"skein \xfe\x01";

/// How long a refused peer has to read the reason.
const LINGER: Duration = Duration::from_millis(500);

/// A connection that never reads ahead, because the socket changes owner after the handshake.
pub(super) struct PeerStream {
    socket: TcpStream,
    tls: Option<TlsState>,
}

/// The TLS state of a connection.
struct TlsState {
    stream: TlsStream,
    binding: [u8; 32],
    /// Decrypted bytes that are not consumed yet.
    plaintext: Vec<u8>,
}

impl PeerStream {
    /// Wraps a socket without TLS.
    pub(super) const fn plain(socket: TcpStream) -> Self {
        Self { socket, tls: None }
    }

    /// Wraps an accepted socket, with TLS if the peer starts a TLS handshake.
    pub(super) async fn accept(socket: TcpStream, tls: Option<&ClusterTls>) -> io::Result<Self> {
        let mut first = [0];
        if socket.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match tls {
            _ if first != [HANDSHAKE] => Ok(Self::plain(socket)),
            Some(tls) => Self::secure(socket, tls, Side::Accepted).await,
            None => {
                send_and_close(socket, &NO_TLS).await;
                Err(TlsFailure::OwnWithout.into())
            }
        }
    }

    /// Performs a mutual TLS handshake.
    pub(super) async fn secure(
        mut socket: TcpStream,
        tls: &ClusterTls,
        side: Side,
    ) -> io::Result<Self> {
        let handshake = tls.certificates.current().mutual_handshake(side);
        let unusable =
            || TlsFailure::Broken("these certificates can't be used between nodes".to_owned());
        let mut handshake = handshake.ok_or_else(unusable)?;
        let (mut record, mut wire) = (Vec::new(), Vec::new());
        let (mut is_first, mut is_done) = (side == Side::Connected, false);
        handshake.write(&mut wire);
        loop {
            socket.write_all(&wire).await?;
            wire.clear();
            if is_done {
                break;
            }
            let read = read_record(&mut socket, &mut record).await;
            let is_tls_failure = |error: &io::Error| TlsFailure::of(error).is_some();
            if is_first && read.as_ref().is_err_and(is_tls_failure) {
                return Err(TlsFailure::OtherWithout.into());
            }
            read?;
            is_first = false;
            match handshake.receive(&record, &mut wire) {
                Ok(is_finished) => is_done = is_finished,
                Err(error) => {
                    send_and_close(socket, &wire).await;
                    return Err(TlsFailure::from(error).into());
                }
            }
        }
        let established = handshake.finish().map_err(TlsFailure::from)?;
        let tls = Some(TlsState {
            stream: established.stream,
            binding: established.binding,
            plaintext: Vec::new(),
        });
        Ok(Self { socket, tls })
    }

    /// The TLS channel binding; empty without TLS.
    pub(super) fn binding(&self) -> &[u8] {
        self.tls.as_ref().map_or(&[], |tls| tls.binding.as_slice())
    }

    pub(super) const fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub(super) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else {
            return self.socket.write_all(bytes).await;
        };
        let mut wire = Vec::new();
        tls.stream.seal_with(&mut wire, |out| out.extend(bytes));
        self.socket.write_all(&wire).await
    }

    /// Reads exactly enough to fill `bytes`.
    pub(super) async fn receive(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else {
            return self.socket.read_exact(bytes).await.map(drop);
        };
        let mut record = Vec::new();
        while tls.plaintext.len() < bytes.len() {
            read_record(&mut self.socket, &mut record).await?;
            let opened = tls.stream.open(&record, &mut tls.plaintext);
            opened.map_err(TlsFailure::from)?;
        }
        let rest = tls.plaintext.split_off(bytes.len());
        bytes.copy_from_slice(&tls.plaintext);
        tls.plaintext = rest;
        Ok(())
    }

    /// Sends `message` and closes the connection.
    pub(super) async fn refuse(self, message: &[u8]) {
        send_and_close(self.socket, message).await;
    }

    /// The socket and its encryption state: that of TLS, or else `fallback`.
    pub(super) fn into_parts(self, fallback: NodeStream) -> (TcpStream, NodeStream) {
        let stream = self.tls.map_or(fallback, |tls| NodeStream::Tls(tls.stream));
        (self.socket, stream)
    }
}

/// Reads one TLS record.
async fn read_record(socket: &mut TcpStream, record: &mut Vec<u8>) -> io::Result<()> {
    let mut header = [0; HEADER];
    socket.read_exact(&mut header).await?;
    let size = MutualHandshake::body_bytes(header).map_err(TlsFailure::from)?;
    record.clear();
    record.extend(header);
    record.resize(HEADER + size, 0);
    socket.read_exact(&mut record[HEADER..]).await.map(drop)
}

/// Sends `message` and waits for the peer to close. Closing first could reset the connection and discard the message.
async fn send_and_close(mut socket: TcpStream, message: &[u8]) {
    let close = async {
        socket.write_all(message).await?;
        socket.shutdown().await?;
        let mut rest = [0; 1024];
        while socket.read(&mut rest).await? > 0 {}
        io::Result::Ok(())
    };
    // Best effort: the peer may not read it.
    _ = timeout(LINGER, close).await;
}
