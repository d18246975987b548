//! The relay's event loop.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use shard_uring::{Driver, DriverSettings, Event, ListenerSettings, SocketKey};

use super::channels::{Channels, Sink};
use super::forward::{Outcome, push, push_framed, receive};
use super::header::{Header, REGISTERED, Role};
use super::limits::{ACK_BYTES_MAX, QUEUED_BYTES_MAX, READ_BYTES};
use super::peers::{PeerState, Peers, Source};

/// The sockets, peers and ready list.
pub(super) struct EventLoop {
    driver: Driver,
    peers: Peers,
    channels: Channels,
    /// Peers to be read, each once.
    ready: Vec<usize>,
    events: Vec<Event>,
    buffer: Vec<u8>,
    /// Whether the sinks of a channel take turns.
    is_shared: bool,
}

impl EventLoop {
    /// Listens; returns the address as well.
    pub(super) fn listen(address: SocketAddr, is_shared: bool) -> Result<(Self, SocketAddr)> {
        let mut driver = Driver::new(DriverSettings::default()).context("create an io_uring")?;
        let settings = ListenerSettings {
            reuse_port: false,
            ..ListenerSettings::new(address)
        };
        let (_, address) = driver
            .listen(&settings)
            .with_context(|| format!("listen on {address}"))?;
        let event_loop = Self {
            driver,
            peers: Peers::default(),
            channels: Channels::default(),
            ready: Vec::new(),
            events: Vec::new(),
            buffer: vec![0; READ_BYTES],
            is_shared,
        };
        Ok((event_loop, address))
    }

    /// Waits for events and processes them.
    pub(super) fn poll(&mut self) -> Result<()> {
        let timeout = (!self.ready.is_empty()).then_some(Duration::ZERO);
        self.driver
            .submit_and_wait(timeout)
            .context("enter the ring")?;
        let mut events = core::mem::take(&mut self.events);
        self.driver.reap(&mut events);
        for event in events.drain(..) {
            self.handle(event)?;
        }
        self.events = events;
        for number in core::mem::take(&mut self.ready) {
            self.read(number);
        }
        self.driver.flush();
        Ok(())
    }

    fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Accepted { socket, .. } => self.accept(socket),
            Event::AcceptFailed { error, .. } => bail!("accept a connection: {error}"),
            Event::Readable { tag, ended, .. } => self.readable(number(tag), ended),
            Event::Sent { tag, left, .. } => self.sent(number(tag), left),
            Event::SendFailed { tag, .. } => self.close(number(tag)),
            Event::Closed { tag, .. } => self.peers.release(number(tag)),
            Event::Connected { .. } | Event::ConnectFailed { .. } | Event::Woken => {}
        }
        Ok(())
    }

    fn accept(&mut self, socket: OwnedFd) {
        let tag = self.peers.next_number() as u64;
        // A full table gives the socket back, and dropping it closes it.
        if let Ok(socket) = self.driver.attach(socket, tag) {
            self.peers.insert(socket);
        }
    }

    fn readable(&mut self, number: usize, ended: bool) {
        if let Some(peer) = self.peers.peer(number) {
            peer.ended |= ended;
            self.queue(number);
        }
    }

    fn queue(&mut self, number: usize) {
        if let Some(peer) = self.peers.peer(number)
            && !peer.queued
        {
            peer.queued = true;
            self.ready.push(number);
        }
    }

    fn read(&mut self, number: usize) {
        let Some(peer) = self.peers.peer(number) else {
            return;
        };
        peer.queued = false;
        let (socket, ended) = (peer.socket, peer.ended);
        let outcome = match &mut peer.state {
            PeerState::New { .. } => self.read_header(number, socket),
            // Discard the sink's acknowledgements.
            PeerState::Sink { .. } => receive(&mut self.driver, socket, ended, &mut self.buffer).1,
            PeerState::Source(source) => {
                let channel = self
                    .channels
                    .channel(source.channel)
                    .expect("its number was accepted");
                if channel.full > 0 {
                    channel.waiting.push(number);
                    Outcome::Idle
                } else if source.full {
                    Outcome::Idle
                } else {
                    let (bytes, outcome) =
                        receive(&mut self.driver, socket, ended, &mut self.buffer);
                    self.relay(number, bytes).unwrap_or(outcome)
                }
            }
        };
        match outcome {
            Outcome::Again => self.queue(number),
            Outcome::Idle => {}
            Outcome::Close => self.close(number),
        }
    }

    fn read_header(&mut self, number: usize, socket: SocketKey) -> Outcome {
        let peer = self.peers.peer(number).expect("it is being read");
        let PeerState::New { header, received } = &mut peer.state else {
            return Outcome::Idle;
        };
        let rest = &mut header[*received..];
        let (bytes, outcome) = receive(&mut self.driver, socket, peer.ended, rest);
        *received += bytes;
        if *received < header.len() {
            return outcome;
        }
        let Some(Header { role, channel }) = Header::decode(header) else {
            return Outcome::Close;
        };
        let Some(entry) = self.channels.channel(channel) else {
            return Outcome::Close;
        };
        peer.state = match role {
            Role::Sink => {
                entry.turn = self.is_shared.then_some(0);
                entry.sinks.push(Sink {
                    peer: number,
                    socket,
                });
                PeerState::Sink {
                    channel,
                    full: false,
                }
            }
            // The first source may be inside a frame, and the second would cut it in two.
            Role::Source { .. } if entry.sources > 0 && entry.unframed => return Outcome::Close,
            Role::Source { acknowledge_every } => {
                entry.sources += 1;
                PeerState::Source(Source {
                    channel,
                    acknowledge_every: acknowledge_every as usize,
                    ..Source::default()
                })
            }
        };
        if let Some(output) = self.driver.output(socket, 1) {
            output.push(&[REGISTERED]);
        }
        Outcome::Again
    }

    /// Forwards the buffer. Returns `Some` if the source must be closed.
    fn relay(&mut self, number: usize, bytes: usize) -> Option<Outcome> {
        let peer = self.peers.peer(number)?;
        let socket = peer.socket;
        let PeerState::Source(source) = &mut peer.state else {
            return None;
        };
        let channel = self.channels.channel(source.channel)?;
        let received = &self.buffer[..bytes];
        if channel.sources == 1 && !self.is_shared && source.tail.is_empty() {
            channel.unframed |= bytes > 0;
            push(&mut self.driver, channel, received);
        } else {
            let Ok(tail) = push_framed(&mut self.driver, channel, &source.tail, received) else {
                return Some(Outcome::Close);
            };
            source.tail = tail;
        }
        source.acknowledge(&mut self.driver, socket, bytes);
        self.mark_full_sinks(number);
        None
    }

    /// Marks the full sinks in this source's channel.
    fn mark_full_sinks(&mut self, number: usize) {
        let Some(PeerState::Source(source)) = self.peers.peer(number).map(|peer| &peer.state)
        else {
            return;
        };
        let channel = self
            .channels
            .channel(source.channel)
            .expect("its number was accepted");
        for sink in &channel.sinks {
            if self.driver.queued_bytes(sink.socket) > QUEUED_BYTES_MAX
                && let Some(peer) = self.peers.peer(sink.peer)
                && let PeerState::Sink { full, .. } = &mut peer.state
            {
                channel.full += usize::from(!*full);
                *full = true;
            }
        }
    }

    /// Handles a completed send with `left` bytes still queued, and lifts backpressure if there is room.
    fn sent(&mut self, number: usize, left: usize) {
        let Some(peer) = self.peers.peer(number) else {
            return;
        };
        match &mut peer.state {
            PeerState::Sink { channel, full } if *full && left <= QUEUED_BYTES_MAX / 2 => {
                *full = false;
                let channel = *channel;
                self.sink_has_room(channel);
            }
            PeerState::Source(source) if source.full && left <= ACK_BYTES_MAX / 2 => {
                source.full = false;
                self.queue(number);
            }
            PeerState::New { .. } | PeerState::Sink { .. } | PeerState::Source(_) => {}
        }
    }

    /// One of the channel's full sinks is not full any more.
    fn sink_has_room(&mut self, channel: u32) {
        let channel = self.channels.channel(channel).expect("it has a sink");
        channel.full -= 1;
        if channel.full == 0 {
            for source in core::mem::take(&mut channel.waiting) {
                self.queue(source);
            }
        }
    }

    fn close(&mut self, number: usize) {
        let Some(peer) = self.peers.remove(number) else {
            return;
        };
        self.driver.close(peer.socket);
        match peer.state {
            PeerState::New { .. } => {}
            PeerState::Sink { channel, full } => {
                let entry = self.channels.channel(channel).expect("it had a sink");
                entry.sinks.retain(|sink| sink.peer != number);
                if full {
                    self.sink_has_room(channel);
                }
            }
            PeerState::Source(source) => {
                let entry = self
                    .channels
                    .channel(source.channel)
                    .expect("it had a source");
                entry.sources -= 1;
                entry.unframed &= entry.sources > 0;
                entry.waiting.retain(|waiting| *waiting != number);
            }
        }
    }
}

/// The peer number in an I/O event's tag.
fn number(tag: u64) -> usize {
    usize::try_from(tag).expect("tags are numbers of peers")
}
