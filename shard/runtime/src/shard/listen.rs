//! Accepting, and following what the control side wants of the listeners.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ListenerId, Refused};
use shard_uring::{DatagramKey, Driver, ListenerKey, peer_address};
use tracing::{debug, error, warn};
use wire_message::Instant;

use super::Shard;
use crate::listening::SocketSettings;
use crate::orders::{Known, Order};
use crate::quic::QuicOrder;
use crate::transport::{Transport, TransportSettings};
use crate::unix_socket::peer_process;

/// Where clients of Unix sockets are.
const HERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Time between two warnings of a shard about the limit on open files.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// The listeners of a shard: the engine's numbers on one side, the driver's keys on the other.
#[derive(Debug, Default)]
pub(crate) struct Listening {
    /// What the clients of each listener speak below MQTT.
    transports: Vec<Arc<TransportSettings>>,
    /// The socket of each listener, if it has one here.
    open: Vec<Option<ListenerKey>>,
    /// Whose each socket is or was, in the order of the driver's keys.
    owners: Vec<ListenerId>,
    /// The open sockets of datagram gateways.
    pub(super) datagrams: Vec<(ListenerId, DatagramKey)>,
    /// When the next warning about the limit on open files may be logged.
    warn_from: Option<Instant>,
}

impl Listening {
    /// Listeners that the engine knows, none of them open.
    pub(crate) fn new(transports: &[Arc<TransportSettings>]) -> Self {
        Self {
            transports: transports.to_vec(),
            open: vec![None; transports.len()],
            owners: Vec::new(),
            datagrams: Vec::new(),
            warn_from: None,
        }
    }

    pub(crate) fn transport(&self, listener: ListenerId) -> &Arc<TransportSettings> {
        &self.transports[usize::from(listener.0)]
    }

    /// Accepts from `socket` for a listener, and no more from the one that it had.
    pub(crate) fn open(&mut self, listener: ListenerId, socket: OwnedFd, driver: &mut Driver) {
        let gateway = self.transport(listener).gateway.as_ref();
        if gateway.is_some_and(|gateway| gateway.is_datagram) {
            self.close(listener, driver);
            match driver.attach_datagrams(socket) {
                Ok(key) => self.datagrams.push((listener, key)),
                Err(error) => {
                    error!(code = "gateway_socket_missing", listener = listener.0, %error, "A gateway listener cannot receive datagrams");
                }
            }
            return;
        }
        let key = driver.listen_on(socket);
        debug_assert_eq!(key.index(), self.owners.len(), "the driver numbers sockets");
        self.owners.push(listener);
        if let Some(former) = self.open[usize::from(listener.0)].replace(key) {
            driver.close_listener(former);
        }
    }

    fn close(&mut self, listener: ListenerId, driver: &mut Driver) {
        for (_, key) in self.datagrams.extract_if(.., |(id, _)| *id == listener) {
            driver.close_datagrams(key);
        }
        if let Some(key) = self.open[usize::from(listener.0)].take() {
            driver.close_listener(key);
        }
    }

    fn learn(&mut self, listener: ListenerId, transport: Arc<TransportSettings>) {
        if let Some(known) = self.transports.get_mut(usize::from(listener.0)) {
            *known = transport;
        } else {
            self.transports.push(transport);
            self.open.push(None);
        }
    }
}

impl Shard {
    pub(super) fn accept(&mut self, listener: ListenerKey, socket: OwnedFd) {
        if self.state.leaving.is_some() {
            return;
        }
        self.state.accept_fails = false;
        let (peer, process) = match peer_address(&socket) {
            Ok(peer) => (peer, None),
            Err(error) if error.kind() == std::io::ErrorKind::Unsupported => {
                (HERE, peer_process(&socket))
            }
            // Gone already, most likely.
            Err(_) => return,
        };
        let listener = self.listening.owners[listener.index()];
        if self.driver.is_reserved(&socket) {
            drop(socket);
            if self
                .listening
                .warn_from
                .is_none_or(|from| from <= self.state.now)
            {
                self.listening.warn_from = Some(self.state.now + WARNING_INTERVAL);
                warn!(
                    code = "open_files_exhausted",
                    shard = self.id.0,
                    "Connections are refused: the limit on open files is reached"
                );
            }
            self.tell_refused(listener, peer, Refused::Connections);
            return;
        }
        let settings = Arc::clone(self.listening.transport(listener));
        if settings.denies(peer.ip()) {
            debug!(code = "address_denied", shard = self.id.0, listener = listener.0, %peer, "Connection denied by its address");
            self.engine
                .deny_address(listener, peer, self.state.now, &mut self.state.out);
            self.perform();
            return;
        }
        // A refused one is closed by being dropped.
        match self.engine.accepted(listener, peer, self.state.now) {
            Ok(connection) => {
                debug!(code = "connection_accepted", shard = self.id.0, listener = listener.0, %peer, ?connection, "Connection accepted");
                let introduction = process.map(|process| settings.introduce_process(process));
                let mut transport = Transport::new(&settings, peer);
                match (&mut transport, introduction) {
                    (_, None) => {}
                    (Some(transport), Some(client)) => transport.begin(client),
                    (None, Some(client)) => self.engine.set_transport_info(connection, client),
                }
                self.attach(connection, socket, transport);
                self.line_up(connection, true);
            }
            Err(reason) => {
                debug!(code = "connection_refused", shard = self.id.0, listener = listener.0, %peer, ?reason, "Connection refused");
                self.tell_refused(listener, peer, reason);
            }
        }
    }

    /// Has operators told of a connection that the engine has refused.
    pub(super) fn tell_refused(&mut self, listener: ListenerId, peer: SocketAddr, why: Refused) {
        let state = &mut self.state;
        self.engine
            .tell_refused(listener, peer, why, state.now, &mut state.out);
        self.perform();
    }

    /// Does what the control side wants of the listeners.
    pub(super) fn take_orders(&mut self) {
        while let Some(order) = self.orders.receive() {
            self.follow(*order);
            self.orders.followed();
        }
    }

    fn follow(&mut self, order: Order) {
        for known in order.known {
            self.tune(&known);
            self.engine.listen(known.id, known.limits);
            self.listening.learn(known.id, known.transport);
        }
        for quic in order.quic {
            self.follow_quic(quic);
        }
        if self.state.leaving.is_some() {
            // No socket is open any more, and none is to be.
            return;
        }
        for (listener, socket) in order.open {
            match socket {
                Some(socket) => self.listening.open(listener, socket, &mut self.driver),
                None => self.listening.close(listener, &mut self.driver),
            }
        }
        for listener in order.close {
            self.listening.close(listener, &mut self.driver);
            self.engine.stop_listening(listener, self.state.now);
        }
    }

    fn follow_quic(&mut self, order: QuicOrder) {
        match order {
            QuicOrder::Accept(number, yes) => {
                let yes = yes && self.state.leaving.is_none();
                let listener = self.quic.get_mut(number);
                let accepted = listener.map(|listener| listener.accept(yes, &mut self.driver));
                if let Some(Err(error)) = accepted {
                    error!(code = "quic_socket_missing", shard = self.id.0, %error, "Could not open the socket of a QUIC listener");
                }
            }
            QuicOrder::Forget(number) => {
                let socket = self.quic.remove(number).and_then(|gone| gone.socket);
                if let Some(socket) = socket {
                    self.driver.close_datagrams(socket);
                }
            }
            QuicOrder::Learn(listener) => self.quic.insert(listener),
        }
    }

    /// Has a listener that stays open follow changed options.
    fn tune(&mut self, known: &Known) {
        let open = self.listening.open.get(usize::from(known.id.0));
        let tuned = match (open, &known.socket) {
            (Some(Some(key)), Some(SocketSettings::Internet(settings))) => {
                self.driver.tune_listener(*key, settings)
            }
            (_, Some(SocketSettings::Quic(settings))) => {
                // Where it was before it may be again.
                let listeners = self.quic.iter_mut();
                for listener in listeners.filter(|listener| listener.id == known.id) {
                    listener.follow(settings, &known.transport);
                }
                return;
            }
            _ => return,
        };
        if let Err(error) = tuned {
            warn!(code = "socket_options_refused", shard = self.id.0, listener = %known.limits.name, %error, "Could not change a \
             listener's socket options; the previous ones stay in effect");
        }
    }
}
