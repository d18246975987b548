//! A WebSocket echo server, for third-party clients and test suites.
//!
//! `websocket_echo [ADDRESS]` prints its address, by default a free loopback port. It accepts the `mqtt`
//! subprotocol or none, and supports compression. Like a broker, it does not preserve message
//! boundaries.
#![expect(clippy::print_stdout, reason = "a program, not a library")]
#![expect(
    clippy::disallowed_methods,
    reason = "a thread for each client is enough here"
)]

use std::io::{Read, Result, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use wire_framing::{Compressor, WebSocket, WebSocketSettings};

fn serve(mut stream: TcpStream, settings: &WebSocketSettings) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut socket = WebSocket::new();
    let mut compressor = Compressor::new(6);
    let (mut plain, mut out) = (Vec::new(), Vec::new());
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let size = stream.read(&mut buffer)?;
        let mut bytes = buffer.get(..size).unwrap_or_default();
        if bytes.is_empty() {
            return Ok(());
        }
        let result = loop {
            let result = socket.receive(bytes, settings, &mut plain, &mut out);
            if !plain.is_empty() {
                socket.send_compressed(&plain, &mut compressor, &mut out);
                plain.clear();
            }
            stream.write_all(&out)?;
            out.clear();
            let left = result.as_ref().map_or(0, |received| received.left);
            if left == 0 {
                break result;
            }
            bytes = bytes.get(bytes.len() - left..).unwrap_or_default();
        };
        if result.is_err() || result.is_ok_and(|received| received.close.is_some()) {
            stream.shutdown(Shutdown::Write)?;
            // Closing with unread input sends a reset, which can discard the last write.
            while stream.read(&mut buffer)? > 0 {}
            return Ok(());
        }
    }
}

fn main() -> Result<()> {
    let address = std::env::args().nth(1);
    let listener = TcpListener::bind(address.as_deref().unwrap_or("127.0.0.1:0"))?;
    println!("ws://{}/mqtt", listener.local_addr()?);
    let settings = WebSocketSettings {
        subprotocol_required: false,
        compression: true,
        ..WebSocketSettings::default()
    };
    loop {
        let (stream, _) = listener.accept()?;
        let settings = settings.clone();
        std::thread::spawn(move || serve(stream, &settings));
    }
}
