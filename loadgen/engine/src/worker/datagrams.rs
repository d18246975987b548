//! Drives QUIC clients over shared UDP sockets.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use loadgen_report::Tally;
use loadgen_work::{ClientNumber, Input};
use shard_uring::{DatagramKey, DatagramSettings, Driver};
use wire_message::Instant;

use super::Worker;
use crate::limits::{QUIC_ARRIVALS_PER_TURN_MAX, QUIC_RECEIVE_BYTES, QUIC_SOCKETS};
use crate::quic::{PendingEvents, Quic, Reading};
use crate::sockets::ClientSlot;

/// The QUIC endpoint and its UDP sockets.
pub(crate) struct Datagrams {
    quic: Quic,
    sockets: Vec<DatagramKey>,
    /// The first of the sockets of each local address.
    addresses: BTreeMap<IpAddr, u16>,
}

impl Datagrams {
    pub(crate) fn new(quic: Quic) -> Self {
        Self {
            quic,
            sockets: Vec::new(),
            addresses: BTreeMap::new(),
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.quic.next_timeout()
    }

    /// Whether connection events are pending.
    pub(super) fn has_events(&self) -> bool {
        self.quic.pending_events() > 0
    }

    /// Sends `packets` of a client.
    pub(super) fn write(&mut self, client: ClientNumber, packets: &[u8]) {
        self.quic.write(client, packets);
    }

    /// Moves the statistics since the last sample into `tally`.
    pub(super) fn fill(&mut self, tally: &mut Tally) {
        self.quic.fill(tally);
    }

    /// Selects the socket of `client`, bound to `local` if given.
    fn socket(
        &mut self,
        client: ClientNumber,
        broker: SocketAddr,
        local: Option<IpAddr>,
        driver: &mut Driver,
    ) -> io::Result<u16> {
        let any = match broker {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let address = local.unwrap_or(any);
        let first = match self.addresses.get(&address) {
            Some(first) => *first,
            None => self.open(address, driver)?,
        };
        Ok(first + u16::try_from(client.0 % u32::from(QUIC_SOCKETS)).unwrap_or(0))
    }

    /// Opens the sockets of an address; returns the first of them.
    fn open(&mut self, address: IpAddr, driver: &mut Driver) -> io::Result<u16> {
        let first = u16::try_from(self.sockets.len()).ok();
        let first = first.filter(|first| first.checked_add(QUIC_SOCKETS).is_some());
        let first = first.ok_or(io::ErrorKind::QuotaExceeded)?;
        let mut settings = DatagramSettings::new((address, 0).into());
        settings.receive_buffer_bytes = Some(QUIC_RECEIVE_BYTES);
        for _ in 0..QUIC_SOCKETS {
            let (socket, _) = settings.open()?;
            self.sockets.push(driver.attach_datagrams(socket)?);
        }
        self.addresses.insert(address, first);
        Ok(first)
    }
}

impl Worker {
    /// Processes received datagrams and timers, then dispatches connection events.
    pub(super) fn take_datagrams(&mut self) {
        let Some(datagrams) = &mut self.state.datagrams else {
            return;
        };
        let now = self.state.now;
        let Datagrams { quic, sockets, .. } = &mut **datagrams;
        for (number, socket) in (0..).zip(sockets) {
            self.driver
                .take_datagrams(*socket, QUIC_ARRIVALS_PER_TURN_MAX, |datagrams| {
                    quic.receive(number, &datagrams, now);
                });
        }
        quic.handle_timeout(now);
        // Handling events can raise new ones; leave those for the next turn.
        for _ in 0..quic.pending_events() {
            if let Some((client, pending_events)) = self.quic().next_events() {
                self.dispatch_events(client, pending_events);
            }
        }
    }

    fn dispatch_events(&mut self, client: ClientNumber, pending_events: PendingEvents) {
        if pending_events.opened {
            self.state.opened += 1;
            self.dispatch(Input::Connected(client));
        }
        if pending_events.wrote {
            let left = self.quic().unsent(client);
            self.dispatch(Input::Writable { client, left });
        }
        if pending_events.readable {
            self.readable(client, false);
        }
        let Some(reason) = pending_events.lost else {
            return;
        };
        if !self.quic().is_established(client) {
            self.state.errors.count(reason.into());
            let now = self.state.now;
            self.quic().end(client, 0, now);
            return self.dispatch(Input::ConnectFailed(client));
        }
        // Drain the data received before the close.
        while self.quic().is_established(client) && self.read_quic_stream(client) {}
        if self.quic().is_established(client) {
            self.handle_closed(client, Some(&reason));
        }
    }

    /// Begins a QUIC connection.
    pub(super) fn connect_quic(
        &mut self,
        client: ClientNumber,
        broker: SocketAddr,
        local: Option<IpAddr>,
    ) {
        let Some(datagrams) = &mut self.state.datagrams else {
            return;
        };
        let socket = datagrams.socket(client, broker, local, &mut self.driver);
        let result = match socket {
            Ok(socket) => datagrams.quic.open(client, broker, socket, self.state.now),
            Err(error) => Err(format!("open a UDP socket: {error}")),
        };
        match result {
            Ok(()) => {
                let former = self.state.sockets.slot(client);
                *former = ClientSlot {
                    queued: former.queued,
                    ..ClientSlot::default()
                };
            }
            Err(reason) => {
                self.state.errors.count(reason);
                self.state.failed_connects.push(client);
            }
        }
    }

    /// Aborts the connection if `abrupt`; otherwise waits for the broker to close it.
    pub(super) fn close_quic(&mut self, client: ClientNumber, abrupt: bool) {
        let now = self.state.now;
        if !abrupt {
            self.state.sockets.slot(client).closing = true;
            return self.quic().close(client, now);
        }
        self.quic().end(client, 1, now);
        self.state.closed.push(client);
    }

    /// Simulates NAT rebinding by moving the client to a socket with another port.
    pub(super) fn rebind(&mut self, client: ClientNumber) {
        let now = self.state.now;
        self.quic().rebind(client, now, |socket| {
            let (address, place) = (socket / QUIC_SOCKETS, socket % QUIC_SOCKETS);
            address * QUIC_SOCKETS + (place + 1) % QUIC_SOCKETS
        });
    }

    /// Passes one buffer of stream data to the pool. Returns whether more may be available.
    pub(super) fn read_quic_stream(&mut self, client: ClientNumber) -> bool {
        let Some(datagrams) = &mut self.state.datagrams else {
            return false;
        };
        let bytes = match datagrams.quic.read(client, &mut self.state.buffer) {
            Reading::Bytes(bytes) => bytes,
            Reading::Finished => {
                self.handle_closed(client, None);
                return false;
            }
            Reading::Broken(reason) => {
                self.handle_closed(client, Some(reason));
                return false;
            }
        };
        let is_full = bytes == self.state.buffer.len();
        if bytes > 0 && !self.state.sockets.slot(client).closing {
            self.feed(client, bytes);
        }
        is_full
    }

    /// Submits pending datagrams without waiting for the end of the turn.
    pub(super) fn send_datagrams_now(&mut self) {
        if self.state.datagrams.is_some() {
            self.send_datagrams();
            // A broken ring is found by the wait at the end of the turn.
            _ = self.driver.submit();
        }
    }

    /// Queues pending datagrams until the driver's send queue is full.
    pub(super) fn send_datagrams(&mut self) {
        let Some(datagrams) = &mut self.state.datagrams else {
            return;
        };
        let now = self.state.now;
        let Datagrams { quic, sockets, .. } = &mut **datagrams;
        while let Some(socket) = quic.next_socket() {
            let mut was_asked = false;
            let socket = sockets[usize::from(socket)];
            self.driver.send_datagrams(socket, |segments_max, buffer| {
                was_asked = true;
                quic.transmit(segments_max, now, buffer)
            });
            // The send queue is full. A completion will wake the worker.
            if !was_asked {
                return;
            }
        }
    }

    pub(super) fn quic(&mut self) -> &mut Quic {
        let datagrams = self.state.datagrams.as_mut();
        &mut datagrams.expect("the transport is QUIC").quic
    }
}
