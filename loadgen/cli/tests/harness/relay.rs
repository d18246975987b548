//! A TCP relay that injects faults into deliveries.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use wire_mqtt::{Frame, frame};

/// A fault injected into a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Flips a payload bit.
    Corrupt,
    /// Forwards the message twice.
    Duplicate,
    /// Discards the message.
    Drop,
    /// Forwards the message after the next one.
    Swap,
}

/// A relay; its threads end with their connections, and the listener with the test.
pub struct Relay {
    address: SocketAddr,
    injected: Arc<AtomicU64>,
}

impl Relay {
    /// Starts a relay that injects `fault` into a random one in `every` deliveries.
    pub fn start(broker: SocketAddr, fault: Fault, every: u64, seed: u64) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let injected = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&injected);
        thread::spawn(move || {
            for (number, client) in listener.incoming().enumerate() {
                let client = client.unwrap();
                let server = TcpStream::connect(broker).unwrap();
                client.set_nodelay(true).unwrap();
                server.set_nodelay(true).unwrap();
                let (from, to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
                thread::spawn(move || forward(from, to));
                let injector = Injector {
                    fault,
                    every,
                    state: seed ^ (number as u64) << 32,
                    pending: Vec::new(),
                    held: Vec::new(),
                    injected: Arc::clone(&counter),
                };
                thread::spawn(move || injector.forward(server, client));
            }
        });
        Self { address, injected }
    }

    /// The number of injected faults. A swap counts once it is complete.
    pub fn injected(&self) -> u64 {
        self.injected.load(Ordering::Relaxed)
    }

    /// The listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(bytes @ 1..) = from.read(&mut buffer) {
        if to.write_all(&buffer[..bytes]).is_err() {
            break;
        }
    }
    // The peer may have closed already.
    _ = to.shutdown(Shutdown::Write);
}

struct Injector {
    fault: Fault,
    every: u64,
    state: u64,
    pending: Vec<u8>,
    held: Vec<u8>,
    injected: Arc<AtomicU64>,
}

impl Injector {
    fn forward(mut self, mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = vec![0; 64 * 1024];
        let mut out = Vec::new();
        while let Ok(bytes @ 1..) = from.read(&mut buffer) {
            self.pending.extend_from_slice(&buffer[..bytes]);
            out.clear();
            self.process(&mut out);
            if to.write_all(&out).is_err() {
                break;
            }
        }
        _ = to.write_all(&self.held);
        _ = to.shutdown(Shutdown::Write);
    }

    fn process(&mut self, out: &mut Vec<u8>) {
        let pending = core::mem::take(&mut self.pending);
        let mut rest = pending.as_slice();
        while let Ok(Frame::Whole { size }) = frame(rest, u32::MAX) {
            let (packet, tail) = rest.split_at(size as usize);
            rest = tail;
            if packet[0] >> 4 == 3 && self.is_chosen() {
                self.inject(packet, out);
            } else {
                out.extend_from_slice(packet);
                let is_overtaken = !self.held.is_empty() && packet[0] >> 4 == 3;
                self.count(is_overtaken);
                out.append(&mut self.held);
            }
        }
        self.pending = rest.to_vec();
    }

    fn count(&self, is_injected: bool) {
        self.injected
            .fetch_add(is_injected.into(), Ordering::Relaxed);
    }

    fn inject(&mut self, packet: &[u8], out: &mut Vec<u8>) {
        // A held message is not reordered until another follows.
        self.count(self.fault != Fault::Swap || !self.held.is_empty());
        match self.fault {
            Fault::Corrupt => {
                out.extend_from_slice(packet);
                let at = out.len() - 3;
                out[at] ^= 0x10;
            }
            Fault::Duplicate => {
                out.extend_from_slice(packet);
                out.extend_from_slice(packet);
            }
            Fault::Drop => {}
            Fault::Swap if self.held.is_empty() => self.held.extend_from_slice(packet),
            Fault::Swap => {
                out.extend_from_slice(packet);
                out.append(&mut self.held);
            }
        }
    }

    /// One in `every`, at random (xorshift).
    fn is_chosen(&mut self) -> bool {
        self.state |= 1;
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state >> 20).is_multiple_of(self.every)
    }
}
