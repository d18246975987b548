//! An HTTP server that accepts every request: the target of a bridge.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

/// The response to every request.
const NO_CONTENT: &[u8] = b"HTTP/1.1 204 No Content\r\n\r\n";

/// Accepts connections until dropped; open ones are still served afterwards.
pub(crate) struct HttpServer {
    pub(crate) address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
    /// When each line of a request body first arrived, by its hash.
    lines: Arc<Mutex<BTreeMap<u64, Instant>>>,
}

impl HttpServer {
    /// Listens on a free port of this machine.
    pub(crate) fn start() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, is_stopped) = (listener.local_addr()?, Arc::<AtomicBool>::default());
        let lines = Arc::<Mutex<BTreeMap<u64, Instant>>>::default();
        let (stop, shared) = (Arc::clone(&is_stopped), Arc::clone(&lines));
        thread::spawn(move || {
            for stream in listener.incoming() {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                if let Ok(stream) = stream {
                    let lines = Arc::clone(&shared);
                    // It stops when the broker closes the connection.
                    thread::spawn(move || _ = serve(&stream, &lines));
                }
            }
        });
        Ok(Self {
            address,
            is_stopped,
            lines,
        })
    }

    /// The number of different lines in request bodies up to a time.
    pub(crate) fn lines_until(&self, end: Instant) -> u64 {
        self.lines
            .lock()
            .map_or(0, |it| it.values().filter(|at| **at <= end).count() as u64)
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        _ = TcpStream::connect(self.address);
    }
}

/// Answers every request on a connection.
fn serve(stream: &TcpStream, lines: &Mutex<BTreeMap<u64, Instant>>) -> io::Result<()> {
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
        let mut body = vec![0; length];
        requests.read_exact(&mut body)?;
        if let Ok(mut lines) = lines.lock() {
            let hasher = BuildHasherDefault::<DefaultHasher>::default();
            for line in String::from_utf8_lossy(&body).lines() {
                lines
                    .entry(hasher.hash_one(line))
                    .or_insert_with(Instant::now);
            }
        }
        (&mut &*stream).write_all(NO_CONTENT)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_answered_and_a_repeated_line_counts_once() {
        let started = Instant::now();
        let server = HttpServer::start().unwrap();
        let mut stream = TcpStream::connect(server.address).unwrap();
        let head = "POST / HTTP/1.1\r\nContent-Length: 4\r\n\r\n";
        for body in ["1\n2\n", "2\n34", "1\n2\n"] {
            write!(stream, "{head}{body}").unwrap();
        }
        let mut responses = vec![0; 3 * NO_CONTENT.len()];
        stream.read_exact(&mut responses).unwrap();
        assert_eq!(responses, NO_CONTENT.repeat(3));
        assert_eq!(server.lines_until(Instant::now()), 3);
        assert_eq!(server.lines_until(started), 0);
    }
}
