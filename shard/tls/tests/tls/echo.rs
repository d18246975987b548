//! A TLS echo server on blocking sockets.

use std::io::{Read, Write};
use std::net::TcpStream;

use shard_tls::{Peer, Progress, TlsAcceptor, TlsError};

/// Serves one client until it disconnects. Returns its identity or the TLS error.
pub(crate) fn serve(
    acceptor: &TlsAcceptor,
    stream: &mut TcpStream,
) -> std::io::Result<Result<Option<Box<Peer>>, TlsError>> {
    let mut connection = acceptor.accept();
    let mut peer = None;
    let mut bytes = [0; 4096];
    let (mut plain, mut wire) = (Vec::new(), Vec::new());
    loop {
        let size = stream.read(&mut bytes)?;
        if size == 0 {
            return Ok(Ok(peer));
        }
        let mut outcome = connection.receive(&bytes[..size], &mut plain, &mut wire);
        if outcome == Ok(Progress::HelloWaiting) {
            outcome = connection.answer_hello(&mut plain, &mut wire);
        }
        if !plain.is_empty() && connection.send(&plain, &mut wire).is_ok() {
            plain.clear();
        }
        if outcome == Ok(Progress::PeerClosed) {
            connection.close(&mut wire);
        }
        stream.write_all(&wire)?;
        wire.clear();
        peer = peer.or(connection.take_peer());
        match outcome {
            Ok(Progress::PeerClosed) => return Ok(Ok(peer)),
            Ok(_) => {}
            Err(error) => return Ok(Err(error)),
        }
    }
}
