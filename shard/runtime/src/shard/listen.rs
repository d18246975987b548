//! Accepts connections and applies listener commands.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ListenerId, RefusalCause, Refused, TransportInfo};
use shard_uring::{DatagramKey, Driver, ListenerKey, peer_address};
use tracing::{debug, error, warn};
use wire_message::Instant;

use super::Shard;
use crate::listener_commands::{ListenerCommand, ListenerUpdate, LocalConnection};
use crate::listening::SocketSettings;
use crate::quic::QuicCommand;
use crate::transport::{Transport, TransportSettings};
use crate::unix_socket::peer_process;

/// The address reported for clients of Unix sockets.
const UNIX_PEER_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Time between two warnings of a shard about the limit on open files.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// A shard's listeners, with the mapping between the engine's IDs and the driver's keys.
#[derive(Debug, Default)]
pub(crate) struct Listening {
    /// Transport settings, indexed by listener ID.
    pub(super) transports: Vec<Arc<TransportSettings>>,
    /// The socket of each listener, if it has one here.
    open: Vec<Option<ListenerKey>>,
    /// The listener of each socket, including closed ones, indexed by the driver's key.
    owners: Vec<ListenerId>,
    /// The open sockets of datagram gateways.
    pub(super) datagrams: Vec<(ListenerId, DatagramKey)>,
    /// When the next warning about the limit on open files may be logged.
    warn_from: Option<Instant>,
}

impl Listening {
    /// Creates an entry without a socket for each listener.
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

    /// Starts accepting on `socket`, and closes the listener's previous socket.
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
        debug_assert_eq!(
            key.index(),
            self.owners.len(),
            "listener keys are sequential"
        );
        self.owners.push(listener);
        if let Some(previous) = self.open[usize::from(listener.0)].replace(key) {
            driver.close_listener(previous);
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

    fn set_transport(&mut self, listener: ListenerId, transport: Arc<TransportSettings>) {
        if let Some(current) = self.transports.get_mut(usize::from(listener.0)) {
            *current = transport;
        } else {
            self.transports.push(transport);
            self.open.push(None);
        }
    }
}

impl Shard {
    pub(super) fn accept(&mut self, listener: ListenerKey, socket: OwnedFd) {
        if self.state.stopping.is_some() {
            return;
        }
        self.state.accept_fails = false;
        let (peer, process) = match peer_address(&socket) {
            Ok(peer) => (peer, None),
            Err(error) if error.kind() == std::io::ErrorKind::Unsupported => {
                (UNIX_PEER_ADDRESS, peer_process(&socket))
            }
            // The peer has most likely disconnected already.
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
            self.report_attempt(listener, peer, RefusalCause::OpenFiles, "");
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
        // Dropping the socket closes a refused connection.
        match self.engine.accepted(listener, peer, self.state.now) {
            Ok(connection) => {
                debug!(code = "connection_accepted", shard = self.id.0, listener = listener.0, %peer, ?connection, "Connection accepted");
                let info = process.map(|process| settings.process_info(process));
                let mut transport = Transport::new(&settings, peer);
                match (&mut transport, info) {
                    (_, None) => {}
                    (Some(transport), Some(client)) => transport.set_info(client),
                    (None, Some(client)) => self.engine.set_transport_info(connection, client),
                }
                self.attach(connection, socket, transport);
                self.queue_pending(connection, true);
            }
            Err(reason) => {
                debug!(code = "connection_refused", shard = self.id.0, listener = listener.0, %peer, ?reason, "Connection refused");
                self.report_refused(listener, peer, reason);
            }
        }
    }

    /// Accepts a connection from inside the process, which has no transport layers.
    fn accept_local(&mut self, local: LocalConnection) {
        match self
            .engine
            .accepted(local.listener, local.peer, self.state.now)
        {
            Ok(connection) => {
                let info = TransportInfo {
                    username: local.username,
                    ..TransportInfo::default()
                };
                self.engine.set_transport_info(connection, info);
                if let Some(mountpoint) = &local.superuser_mountpoint {
                    self.engine.grant_superuser(connection, mountpoint);
                }
                self.attach(connection, local.socket, None);
                self.queue_pending(connection, true);
            }
            Err(reason) => self.report_refused(local.listener, local.peer, reason),
        }
    }

    /// Reports a refused connection to operators.
    pub(super) fn report_refused(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        reason: Refused,
    ) {
        let state = &mut self.state;
        self.engine
            .report_refused(listener, peer, reason, state.now, &mut state.out);
        self.perform();
    }

    /// Reports an attempt that failed before the engine had a connection for it.
    pub(super) fn report_attempt(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        cause: RefusalCause,
        detail: &str,
    ) {
        let state = &mut self.state;
        self.engine
            .report_attempt(listener, peer, (cause, detail), state.now, &mut state.out);
        self.perform();
    }

    /// Applies and acknowledges all queued listener commands.
    pub(super) fn poll_listener_commands(&mut self) {
        while let Some(command) = self.commands.receive() {
            self.apply_command(*command);
            self.commands.acknowledge();
        }
    }

    fn apply_command(&mut self, command: ListenerCommand) {
        for update in command.updates {
            self.reconfigure_socket(&update);
            self.engine.listen(update.id, update.limits);
            self.listening.set_transport(update.id, update.transport);
        }
        for quic in command.quic {
            self.apply_quic_command(quic);
        }
        if self.state.stopping.is_some() {
            // Shutdown has closed the listening sockets, and none may be opened.
            return;
        }
        if let Some(local) = command.local {
            self.accept_local(local);
        }
        for (listener, socket) in command.open {
            match socket {
                Some(socket) => self.listening.open(listener, socket, &mut self.driver),
                None => self.listening.close(listener, &mut self.driver),
            }
        }
        for listener in command.close {
            self.listening.close(listener, &mut self.driver);
            self.engine.stop_listening(listener, self.state.now);
        }
    }

    fn apply_quic_command(&mut self, command: QuicCommand) {
        match command {
            QuicCommand::Accept(number, enabled) => {
                let enabled = enabled && self.state.stopping.is_none();
                let listener = self.quic.get_mut(number);
                let accepted = listener.map(|listener| listener.accept(enabled, &mut self.driver));
                if let Some(Err(error)) = accepted {
                    error!(code = "quic_socket_missing", shard = self.id.0, %error, "Could not open the socket of a QUIC listener");
                }
            }
            QuicCommand::Remove(number) => {
                let socket = self.quic.remove(number).and_then(|removed| removed.socket);
                if let Some(socket) = socket {
                    self.driver.close_datagrams(socket);
                }
            }
            QuicCommand::Add(listener) => self.quic.insert(listener),
        }
    }

    /// Applies new options to a listener that stays open.
    fn reconfigure_socket(&mut self, update: &ListenerUpdate) {
        let open = self.listening.open.get(usize::from(update.id.0));
        let result = match (open, &update.socket) {
            (Some(Some(key)), Some(SocketSettings::Internet(settings))) => {
                self.driver.tune_listener(*key, settings)
            }
            (_, Some(SocketSettings::Quic(settings))) => {
                // Include draining groups, because the listener may return to their address.
                let listeners = self.quic.iter_mut();
                for listener in listeners.filter(|listener| listener.id == update.id) {
                    listener.reconfigure(settings, &update.transport);
                }
                return;
            }
            _ => return,
        };
        if let Err(error) = result {
            warn!(code = "socket_options_refused", shard = self.id.0, listener = %update.limits.name, %error, "Could not change a \
             listener's socket options; the previous ones stay in effect");
        }
    }
}
