//! The test broker of `loadgen/work`, served over TCP.

#[path = "../../../work/tests/pool/broker.rs"]
mod broker;
#[path = "../../../engine/src/transport/tests/peer.rs"]
mod peer;

use std::collections::BTreeMap;
use std::time::Duration;

use loadgen_work::ClientNumber;
use shard_uring::{
    Driver, DriverSettings, Event, IoBackend, ListenerSettings, ReceiveError, SocketKey,
};
use wire_mqtt::{Frame, frame};

use super::serving_thread::{Serve, ServingThread};

pub(super) use broker::Broker;

pub use peer::{Identity, ServerTransport};

/// First byte of DISCONNECT, after which a broker closes.
const DISCONNECT: u8 = 0xe0;

/// Starts a broker with this transport.
pub(super) fn serve(transport: ServerTransport) -> ServingThread {
    ServingThread::start(|| {
        let (backend, _) = IoBackend::select(None, 512 << 10).expect("epoll is the fallback");
        let settings = DriverSettings {
            backend,
            ..DriverSettings::default()
        };
        let mut driver = Driver::new(settings).unwrap();
        let settings = ListenerSettings::new(([127, 0, 0, 1], 0).into());
        let (_, address) = driver.listen(&settings).unwrap();
        let waker = driver.waker();
        let event_loop = EventLoop {
            driver,
            transport,
            broker: Broker::new(),
            sockets: BTreeMap::new(),
            next: 0,
            buffer: vec![0; 64 * 1024],
        };
        (event_loop, address, waker)
    })
}

struct EventLoop {
    driver: Driver,
    transport: ServerTransport,
    broker: Broker,
    sockets: BTreeMap<ClientNumber, Peer>,
    next: u32,
    buffer: Vec<u8>,
}

struct Peer {
    socket: SocketKey,
    transport: peer::Peer,
    /// A partially received packet.
    pending: Vec<u8>,
}

impl Serve for EventLoop {
    fn turn(&mut self) {
        let mut events = Vec::new();
        self.driver.reap(&mut events);
        for event in events {
            match event {
                Event::Accepted { socket, .. } => self.accept(socket),
                Event::Readable { tag, .. } => self.read(tag),
                Event::SendFailed { tag, .. } => self.close(tag),
                Event::AcceptFailed { .. }
                | Event::Closed { .. }
                | Event::ConnectFailed { .. }
                | Event::Connected { .. }
                | Event::Sent { .. }
                | Event::Woken => {}
            }
        }
        self.driver.flush();
        let rest = Some(Duration::from_secs(1));
        self.driver.submit_and_wait(rest).unwrap();
    }
}

impl EventLoop {
    fn accept(&mut self, socket: std::os::fd::OwnedFd) {
        let client = ClientNumber(self.next);
        self.next += 1;
        let Ok(socket) = self.driver.attach(socket, client.0.into()) else {
            return;
        };
        let peer = Peer {
            socket,
            transport: peer::Peer::new(&self.transport),
            pending: Vec::new(),
        };
        self.sockets.insert(client, peer);
        self.broker.open(client);
    }

    fn read(&mut self, tag: u64) {
        let client = ClientNumber(u32::try_from(tag).unwrap());
        while let Some(peer) = self.sockets.get_mut(&client) {
            match self.driver.receive(peer.socket, &mut self.buffer) {
                Ok(bytes) => {
                    let mut reply = Vec::new();
                    let packets = peer.transport.receive(&self.buffer[..bytes], &mut reply);
                    if let Some(output) = self.driver.output(peer.socket, reply.len()) {
                        output.push(&reply);
                    }
                    let Ok(packets) = packets else {
                        self.driver.flush();
                        return self.close(tag);
                    };
                    let has_disconnect = peer.take(&packets);
                    self.broker.receive(client, &packets);
                    self.send();
                    if has_disconnect {
                        self.close(tag);
                    }
                }
                Err(ReceiveError::Empty) => return,
                Err(ReceiveError::Finished | ReceiveError::Broken(_)) => self.close(tag),
            }
        }
    }

    fn close(&mut self, tag: u64) {
        let client = ClientNumber(u32::try_from(tag).unwrap());
        if let Some(peer) = self.sockets.remove(&client) {
            self.driver.close(peer.socket);
            self.broker.close(client);
            self.send();
        }
    }

    fn send(&mut self) {
        for (client, bytes) in core::mem::take(&mut self.broker.out) {
            if let Some(peer) = self.sockets.get_mut(&client) {
                let mut wire = Vec::new();
                peer.transport.send(&bytes, &mut wire);
                if let Some(output) = self.driver.output(peer.socket, wire.len()) {
                    output.push(&wire);
                }
            }
        }
    }
}

impl Peer {
    /// Whether DISCONNECT is among the packets that are complete now.
    fn take(&mut self, bytes: &[u8]) -> bool {
        self.pending.extend_from_slice(bytes);
        let mut rest = self.pending.as_slice();
        let mut has_disconnect = false;
        while let Ok(Frame::Whole { size }) = frame(rest, u32::MAX) {
            has_disconnect |= rest[0] == DISCONNECT;
            rest = &rest[size as usize..];
        }
        self.pending = rest.to_vec();
        has_disconnect
    }
}
