//! A QUIC test server without I/O. The first stream carries MQTT, and all others are echoed.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;
use quinn_proto::crypto::rustls::QuicServerConfig;
use quinn_proto::{
    Connection, ConnectionHandle, DatagramEvent, Dir, Endpoint, EndpointConfig, Event, StreamEvent,
    StreamId, Transmit, TransportConfig, VarInt,
};
use rustls::ServerConfig;

/// All connections of one server.
pub struct QuicServer {
    endpoint: Endpoint,
    connections: BTreeMap<usize, Served>,
    /// Stateless responses.
    replies: VecDeque<(Transmit, Vec<u8>)>,
}

struct Served {
    quic: Connection,
    stream: Option<StreamId>,
    /// Bytes blocked by flow control.
    unsent: Vec<u8>,
    /// The echo streams and their unsent bytes.
    others: BTreeMap<StreamId, Vec<u8>>,
}

/// An event on the connection with the given handle.
#[derive(Debug, PartialEq, Eq)]
pub enum ServerEvent {
    /// The control stream was opened.
    Opened(usize),
    /// Data arrived on the control stream.
    Bytes(usize, Vec<u8>),
    /// The control stream or the connection ended.
    Over(usize),
}

impl QuicServer {
    /// Creates a server with this TLS configuration.
    pub fn new(tls: &ServerConfig) -> Self {
        let mut tls = tls.clone();
        tls.alpn_protocols = vec![b"mqtt".to_vec()];
        let tls = QuicServerConfig::try_from(tls).unwrap();
        let mut config = quinn_proto::ServerConfig::with_crypto(Arc::new(tls));
        let mut transport = TransportConfig::default();
        transport.max_idle_timeout(None);
        transport.max_concurrent_bidi_streams(VarInt::from_u32(16));
        config.transport_config(Arc::new(transport));
        let endpoint = EndpointConfig::default();
        Self {
            endpoint: Endpoint::new(Arc::new(endpoint), Some(Arc::new(config)), false, None),
            connections: BTreeMap::new(),
            replies: VecDeque::new(),
        }
    }

    /// Takes a datagram.
    pub fn receive(&mut self, from: SocketAddr, bytes: &[u8], now: Instant) -> Vec<ServerEvent> {
        let (bytes, mut reply) = (BytesMut::from(bytes), Vec::new());
        let event = self
            .endpoint
            .handle(now, from, None, None, bytes, &mut reply);
        match event {
            None => Vec::new(),
            Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                if let Some(served) = self.connections.get_mut(&handle.0) {
                    served.quic.handle_event(event);
                }
                self.poll(handle.0)
            }
            Some(DatagramEvent::NewConnection(incoming)) => {
                let accepted = self.endpoint.accept(incoming, now, &mut reply, None);
                let Ok((handle, quic)) = accepted else {
                    return Vec::new();
                };
                let served = Served {
                    quic,
                    stream: None,
                    unsent: Vec::new(),
                    others: BTreeMap::new(),
                };
                self.connections.insert(handle.0, served);
                self.poll(handle.0)
            }
            Some(DatagramEvent::Response(transmit)) => {
                reply.truncate(transmit.size);
                self.replies.push_back((transmit, reply));
                Vec::new()
            }
        }
    }

    /// When to call [`Self::handle_timeout`].
    pub fn next_timeout(&mut self) -> Option<Instant> {
        let connections = self.connections.values_mut();
        connections
            .filter_map(|served| served.quic.poll_timeout())
            .min()
    }

    /// Runs expired timers.
    pub fn handle_timeout(&mut self, now: Instant) -> Vec<ServerEvent> {
        let mut server_events = Vec::new();
        for number in self.connections.keys().copied().collect::<Vec<_>>() {
            if let Some(served) = self.connections.get_mut(&number)
                && served.quic.poll_timeout().is_some_and(|at| at <= now)
            {
                served.quic.handle_timeout(now);
                server_events.extend(self.poll(number));
            }
        }
        server_events
    }

    /// Sends `bytes` to a client.
    pub fn send(&mut self, connection: usize, bytes: &[u8]) {
        if let Some(served) = self.connections.get_mut(&connection) {
            served.unsent.extend_from_slice(bytes);
            served.write();
        }
    }

    /// Closes a connection.
    pub fn close(&mut self, connection: usize, now: Instant) {
        if let Some(served) = self.connections.get_mut(&connection) {
            served
                .quic
                .close(now, VarInt::from_u32(0), bytes::Bytes::new());
        }
    }

    /// Writes the next datagram to send.
    pub fn transmit(&mut self, now: Instant, buffer: &mut Vec<u8>) -> Option<Transmit> {
        if let Some((transmit, bytes)) = self.replies.pop_front() {
            buffer.extend_from_slice(&bytes);
            return Some(transmit);
        }
        let mut connections = self.connections.values_mut();
        connections.find_map(|served| served.quic.poll_transmit(now, 1, buffer))
    }

    /// Polls the events of a connection.
    fn poll(&mut self, number: usize) -> Vec<ServerEvent> {
        let Some(served) = self.connections.get_mut(&number) else {
            return Vec::new();
        };
        let mut is_drained = false;
        while let Some(event) = served.quic.poll_endpoint_events() {
            is_drained |= event.is_drained();
            let answer = self.endpoint.handle_event(ConnectionHandle(number), event);
            if let Some(answer) = answer {
                served.quic.handle_event(answer);
            }
        }
        let mut server_events = Vec::new();
        while let Some(event) = served.quic.poll() {
            match event {
                Event::Stream(StreamEvent::Opened { dir: Dir::Bi }) => {
                    while let Some(stream) = served.quic.streams().accept(Dir::Bi) {
                        if served.stream.is_none() {
                            served.stream = Some(stream);
                            server_events.push(ServerEvent::Opened(number));
                            served.read(number, &mut server_events);
                        } else {
                            served.others.insert(stream, Vec::new());
                            served.echo(stream);
                        }
                    }
                }
                Event::Stream(
                    StreamEvent::Readable { id: stream } | StreamEvent::Writable { id: stream },
                ) => {
                    if served.stream == Some(stream) {
                        served.read(number, &mut server_events);
                        served.write();
                    } else {
                        served.echo(stream);
                    }
                }
                Event::ConnectionLost { .. } => server_events.push(ServerEvent::Over(number)),
                Event::Stream(_)
                | Event::Connected
                | Event::HandshakeDataReady
                | Event::DatagramReceived
                | Event::DatagramsUnblocked => {}
            }
        }
        if is_drained {
            self.connections.remove(&number);
        }
        server_events
    }
}

impl Served {
    fn read(&mut self, number: usize, server_events: &mut Vec<ServerEvent>) {
        let Some(stream) = self.stream else {
            return;
        };
        let mut stream = self.quic.recv_stream(stream);
        let Ok(mut chunks) = stream.read(true) else {
            return;
        };
        let mut bytes = Vec::new();
        let mut is_over = false;
        while let Ok(chunk) = chunks.next(usize::MAX) {
            let Some(chunk) = chunk else {
                is_over = true;
                break;
            };
            bytes.extend_from_slice(&chunk.bytes);
        }
        let _ = chunks.finalize();
        if !bytes.is_empty() {
            server_events.push(ServerEvent::Bytes(number, bytes));
        }
        if is_over {
            server_events.push(ServerEvent::Over(number));
        }
    }

    /// Echoes the data and the FIN of a stream.
    fn echo(&mut self, id: StreamId) {
        let Some(unsent) = self.others.get_mut(&id) else {
            return;
        };
        let mut is_over = false;
        if let Ok(mut chunks) = self.quic.recv_stream(id).read(true) {
            while let Ok(chunk) = chunks.next(usize::MAX) {
                let Some(chunk) = chunk else {
                    is_over = true;
                    break;
                };
                unsent.extend_from_slice(&chunk.bytes);
            }
            let _ = chunks.finalize();
        }
        while !unsent.is_empty()
            && let Ok(written) = self.quic.send_stream(id).write(unsent)
        {
            unsent.drain(..written);
        }
        // Tests only finish streams without unsent data.
        if is_over && unsent.is_empty() {
            let _ = self.quic.send_stream(id).finish();
        }
    }

    fn write(&mut self) {
        while let Some(stream) = self.stream
            && !self.unsent.is_empty()
            && let Ok(written) = self.quic.send_stream(stream).write(&self.unsent)
        {
            self.unsent.drain(..written);
        }
    }
}
