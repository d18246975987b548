//! Executes the actions of the client pool.

use std::net::{IpAddr, SocketAddr};

use loadgen_work::{Action, ClientNumber, Credit};

use super::Worker;
use crate::limits::LINGER;
use crate::mailbox::Mail;
use crate::sockets::ClientSlot;

impl Worker {
    /// Performs all actions in order and empties them.
    pub(super) fn perform(&mut self) {
        match self.state.out.actions.as_slice() {
            [] => return,
            // Fast path: a single send can take the buffer without copying.
            &[Action::Send { client, bytes }] if bytes == self.state.out.bytes.len() => {
                self.state.out.actions.clear();
                self.send_all(client);
                return;
            }
            _ => {}
        }
        let mut actions = core::mem::take(&mut self.state.performing);
        core::mem::swap(&mut actions, &mut self.state.out.actions);
        let mut sent = 0;
        for action in actions.drain(..) {
            match action {
                Action::Close { client, abrupt } => self.close(client, abrupt),
                Action::Connect {
                    client,
                    broker,
                    local,
                } => self.connect(client, broker, local),
                Action::Credits { worker, credit } => self.queue_credit(worker, credit),
                Action::Move(client) => self.rebind(client),
                Action::Pause(client) => self.state.sockets.slot(client).paused = true,
                Action::Resume(client) => self.resume(client),
                Action::Send { client, bytes } => {
                    let range = sent..sent + bytes;
                    sent = range.end;
                    self.send(client, range);
                }
            }
        }
        self.state.performing = actions;
        self.state.out.bytes.clear();
    }

    fn connect(&mut self, client: ClientNumber, broker: SocketAddr, local: Option<IpAddr>) {
        if self.state.datagrams.is_some() {
            return self.connect_quic(client, broker, local);
        }
        let local = local.map(|address| SocketAddr::new(address, 0));
        match self.driver.connect(broker, local, u64::from(client.0)) {
            Ok(socket) => {
                let former = self.state.sockets.slot(client);
                assert!(former.socket.is_none(), "a client has one connection");
                // The client may still be in the ready queue from its previous connection.
                *former = ClientSlot {
                    socket: Some(socket),
                    queued: former.queued,
                    ..ClientSlot::default()
                };
            }
            Err(error) => {
                self.state.errors.count(format!("connect: {error}"));
                self.state.failed_connects.push(client);
            }
        }
    }

    fn send(&mut self, client: ClientNumber, range: core::ops::Range<usize>) {
        if !self.state.transport.is_plain() {
            return self.send_layered(client, range);
        }
        if let Some(datagrams) = &mut self.state.datagrams {
            return datagrams.write(client, &self.state.out.bytes[range]);
        }
        let Some(socket) = self.state.sockets.slot(client).socket else {
            return;
        };
        if let Some(output) = self.driver.output(socket, range.len()) {
            output.push(&self.state.out.bytes[range]);
        }
    }

    /// Sends the whole output buffer, over plain TCP without copying it.
    fn send_all(&mut self, client: ClientNumber) {
        let bytes = self.state.out.bytes.len();
        if !self.plan.target.transport.is_plain() {
            self.send(client, 0..bytes);
        } else if let Some(socket) = self.state.sockets.slot(client).socket
            && let Some(output) = self.driver.output(socket, bytes)
        {
            output.push_vec(&mut self.state.out.bytes);
        }
        self.state.out.bytes.clear();
    }

    /// Aborts the connection if `abrupt`; otherwise waits for the broker to close it.
    fn close(&mut self, client: ClientNumber, abrupt: bool) {
        if self.state.datagrams.is_some() {
            return self.close_quic(client, abrupt);
        }
        let slot = self.state.sockets.slot(client);
        let Some(socket) = slot.socket else {
            return;
        };
        if abrupt {
            slot.socket = None;
            self.state.transport.forget(client);
            self.driver.reset(socket);
            self.state.closed.push(client);
            return;
        }
        slot.closing = true;
        let readable = slot.readable;
        let deadline = self.state.now + LINGER;
        self.state.closing.push_back((deadline, client, socket));
        self.state.transport.close(client);
        self.send_wire(client);
        if readable {
            self.queue(client);
        }
    }

    fn resume(&mut self, client: ClientNumber) {
        let slot = self.state.sockets.slot(client);
        slot.paused = false;
        if slot.readable {
            self.queue(client);
        }
    }

    /// Buffers a delivery confirmation for another worker until the end of the turn.
    fn queue_credit(&mut self, worker: u16, credit: Credit) {
        let peer = usize::from(worker.wrapping_sub(self.first_peer));
        let credits = self.state.credits.get_mut(peer);
        credits
            .expect("credits stay within a process: the plan was checked")
            .push(credit);
    }

    /// Sends the pending credits to their workers.
    pub(super) fn send_credits(&mut self) {
        for (peer, credits) in self.peers.iter().zip(&mut self.state.credits) {
            if !credits.is_empty() {
                peer.send(Mail::Credits(core::mem::take(credits)));
            }
        }
    }
}
