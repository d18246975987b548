//! An HTTP authentication backend that allows every client immediately.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use shard_uring::run_when_idle;

/// The response that allows a client.
const ALLOW: &[u8] = b"HTTP/1.1 204 No Content\r\n\r\n";

/// Accepts connections until dropped; open ones are still served afterwards.
pub(super) struct AuthServer {
    pub(super) address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl AuthServer {
    /// Listens on a free port of this machine.
    pub(super) fn start() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, is_stopped) = (listener.local_addr()?, Arc::<AtomicBool>::default());
        let stop = Arc::clone(&is_stopped);
        thread::spawn(move || {
            // A real backend runs on another machine, and cannot preempt the broker or the generator.
            _ = run_when_idle();
            for stream in listener.incoming() {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                if let Ok(stream) = stream {
                    // It stops when the broker closes the connection.
                    thread::spawn(move || _ = serve(&stream));
                }
            }
        });
        Ok(Self {
            address,
            is_stopped,
        })
    }
}

impl Drop for AuthServer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        _ = TcpStream::connect(self.address);
    }
}

/// Allows every request on a connection.
fn serve(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut requests = BufReader::new(stream);
    let mut line = String::new();
    loop {
        let mut length = 0;
        loop {
            line.clear();
            if requests.read_line(&mut line)? == 0 {
                return Ok(());
            }
            let field = line.trim_end().split_once(':');
            if let Some((name, value)) = field
                && name.eq_ignore_ascii_case("content-length")
            {
                length = value.trim().parse().unwrap_or(0);
            }
            if line.trim_end().is_empty() {
                break;
            }
        }
        io::copy(&mut (&mut requests).take(length), &mut io::sink())?;
        (&mut &*stream).write_all(ALLOW)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_allowed() {
        let auth_server = AuthServer::start().unwrap();
        let mut stream = TcpStream::connect(auth_server.address).unwrap();
        let request = b"POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}";
        for _ in 0..2 {
            stream.write_all(request).unwrap();
        }
        let mut responses = vec![0; 2 * ALLOW.len()];
        stream.read_exact(&mut responses).unwrap();
        assert_eq!(responses, ALLOW.repeat(2));
    }
}
