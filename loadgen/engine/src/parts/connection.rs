//! Lines of JSON over TCP.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::limits::{PART_KEEPALIVE_S, PART_MESSAGE_BYTES_MAX, PART_SILENCE_MS};

/// One end of the connection between the coordinator and a part.
#[derive(Debug)]
pub(super) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        // A part must not keep loading the broker after the coordinator's machine has vanished.
        setsockopt(&stream, sockopt::KeepAlive, &true)?;
        setsockopt(&stream, sockopt::TcpKeepIdle, &PART_KEEPALIVE_S)?;
        setsockopt(&stream, sockopt::TcpKeepInterval, &PART_KEEPALIVE_S)?;
        setsockopt(&stream, sockopt::TcpUserTimeout, &PART_SILENCE_MS)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// A handle for another thread. It has its own read buffer, so the reader may only change while the peer is silent.
    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self(BufReader::new(self.0.get_ref().try_clone()?)))
    }

    /// Sets the read timeout of all handles.
    pub(super) fn set_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        self.0.get_ref().set_read_timeout(timeout)
    }

    pub(super) fn send(&self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.0.get_ref().write_all(&line)
    }

    pub(super) fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.receive_at_most(PART_MESSAGE_BYTES_MAX)
    }

    pub(super) fn receive_at_most<T: DeserializeOwned>(&mut self, bytes: u64) -> io::Result<T> {
        let (mut line, mut reader) = (Vec::new(), (&mut self.0).take(bytes));
        let problem = match reader.read_until(b'\n', &mut line) {
            Ok(_) if line.ends_with(b"\n") => return Ok(serde_json::from_slice(&line)?),
            Ok(_) if reader.limit() == 0 => "a message is too large",
            Ok(_) => "the connection was closed",
            Err(error) if error.kind() == ErrorKind::WouldBlock => "no answer in time",
            Err(error) => return Err(error),
        };
        Err(io::Error::other(problem))
    }
}
