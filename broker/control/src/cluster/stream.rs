//! The way to another node while both ends find out who is there: with TLS or without.

use core::time::Duration;
use std::io;

use shard_runtime::NodeStream;
use shard_tls::{Meeting, Side, TlsStream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::tls::{ClusterTls, TlsFailure};

/// Bytes of the header of a TLS record.
const HEADER: usize = 5;

/// The first byte of whoever begins with TLS: a record of a handshake.
const HANDSHAKE: u8 = 22;

/// What whoever begins with TLS is told by a node that has none.
const NO_TLS: [u8; 8] = *b"skein \xfe\x01";

/// How long the other end may take to hear why it is refused.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// A connection that reads no byte more than it is asked for: what follows is somebody else's.
pub(super) struct PeerStream {
    socket: TcpStream,
    tls: Option<Secured>,
}

/// What TLS adds.
struct Secured {
    stream: TlsStream,
    binding: [u8; 32],
    /// Text of a record that nobody has asked for yet.
    text: Vec<u8>,
}

impl PeerStream {
    /// A connection as it is.
    pub(super) const fn bare(socket: TcpStream) -> Self {
        Self { socket, tls: None }
    }

    /// A connection that was accepted, with TLS if the other end wants it.
    pub(super) async fn accept(socket: TcpStream, tls: Option<&ClusterTls>) -> io::Result<Self> {
        let mut first = [0];
        socket.peek(&mut first).await?;
        match tls {
            _ if first != [HANDSHAKE] => Ok(Self::bare(socket)),
            Some(tls) => Self::secure(socket, tls, Side::Accepted).await,
            None => {
                part(socket, &NO_TLS).await;
                Err(TlsFailure::OwnWithout.into())
            }
        }
    }

    /// Has both ends show their certificates.
    pub(super) async fn secure(
        mut socket: TcpStream,
        tls: &ClusterTls,
        side: Side,
    ) -> io::Result<Self> {
        let replication = tls.certificates.current().meet(side);
        let useless =
            || TlsFailure::Broken("these certificates can't be used between nodes".to_owned());
        let mut replication = replication.ok_or_else(useless)?;
        let (mut record, mut wire) = (Vec::new(), Vec::new());
        let (mut is_first, mut is_done) = (side == Side::Connected, false);
        replication.write(&mut wire);
        loop {
            socket.write_all(&wire).await?;
            wire.clear();
            if is_done {
                break;
            }
            let read = read_record(&mut socket, &mut record).await;
            let is_other = |error: &io::Error| TlsFailure::of(error).is_some();
            if is_first && read.as_ref().is_err_and(is_other) {
                return Err(TlsFailure::OtherWithout.into());
            }
            read?;
            is_first = false;
            match replication.receive(&record, &mut wire) {
                Ok(is_over) => is_done = is_over,
                Err(error) => {
                    part(socket, &wire).await;
                    return Err(TlsFailure::from(error).into());
                }
            }
        }
        let met = replication.finish().map_err(TlsFailure::from)?;
        let tls = Some(Secured {
            stream: met.stream,
            binding: met.binding,
            text: Vec::new(),
        });
        Ok(Self { socket, tls })
    }

    /// What only the two ends of this connection know; nothing without TLS.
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

    /// Fills `bytes` with what came.
    pub(super) async fn receive(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let Some(tls) = &mut self.tls else {
            return self.socket.read_exact(bytes).await.map(drop);
        };
        let mut record = Vec::new();
        while tls.text.len() < bytes.len() {
            read_record(&mut self.socket, &mut record).await?;
            let opened = tls.stream.open(&record, &mut tls.text);
            opened.map_err(TlsFailure::from)?;
        }
        let rest = tls.text.split_off(bytes.len());
        bytes.copy_from_slice(&tls.text);
        tls.text = rest;
        Ok(())
    }

    /// Closes the connection behind the last words.
    pub(super) async fn refuse(self, words: &[u8]) {
        part(self.socket, words).await;
    }

    /// The connection for those who go on with it. `otherwise` seals it if TLS does not.
    pub(super) fn into_parts(self, otherwise: NodeStream) -> (TcpStream, NodeStream) {
        let stream = self
            .tls
            .map_or(otherwise, |tls| NodeStream::Tls(tls.stream));
        (self.socket, stream)
    }
}

/// Reads one record of TLS.
async fn read_record(socket: &mut TcpStream, record: &mut Vec<u8>) -> io::Result<()> {
    let mut header = [0; HEADER];
    socket.read_exact(&mut header).await?;
    let size = Meeting::body_bytes(header).map_err(TlsFailure::from)?;
    record.clear();
    record.extend(header);
    record.resize(HEADER + size, 0);
    socket.read_exact(&mut record[HEADER..]).await.map(drop)
}

/// Says something last, and waits until the other end has gone: what it has not read would be lost otherwise.
async fn part(mut socket: TcpStream, words: &[u8]) {
    let said = async {
        socket.write_all(words).await?;
        socket.shutdown().await?;
        let mut rest = [0; 1024];
        while socket.read(&mut rest).await? > 0 {}
        io::Result::Ok(())
    };
    // Whoever does not listen is not told.
    _ = timeout(LAST_WORDS, said).await;
}
