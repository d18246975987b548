//! Handles I/O driver events.

use loadgen_work::{ClientNumber, Input};
use shard_uring::{Event, SocketKey};

use super::Worker;

impl Worker {
    pub(super) fn take_events(&mut self) {
        // The pool may react with further failures or closes; those wait for the next turn.
        for client in core::mem::take(&mut self.state.failed_connects) {
            self.dispatch(Input::ConnectFailed(client));
        }
        for client in core::mem::take(&mut self.state.closed) {
            self.dispatch(Input::Closed(client));
        }
        let mut events = core::mem::take(&mut self.state.events);
        self.driver.reap(&mut events);
        for event in events.drain(..) {
            self.take_event(event);
        }
        self.state.events = events;
    }

    fn take_event(&mut self, event: Event) {
        match event {
            Event::Connected { socket, tag } => {
                if let Some(client) = self.owner(tag, socket) {
                    self.state.opened += 1;
                    self.opened(client);
                }
            }
            Event::ConnectFailed { socket, tag, error } => {
                if let Some(client) = self.owner(tag, socket) {
                    self.state.sockets.slot(client).socket = None;
                    self.state.errors.count(format!("connect: {error}"));
                    self.driver.close(socket);
                    self.dispatch(Input::ConnectFailed(client));
                }
            }
            Event::Readable { socket, tag, ended } => {
                if let Some(client) = self.owner(tag, socket) {
                    self.readable(client, ended);
                }
            }
            Event::SendFailed { socket, tag, .. } => {
                // Data received before the failure can still be read.
                if let Some(client) = self.owner(tag, socket) {
                    self.readable(client, true);
                }
            }
            Event::Sent {
                socket, tag, left, ..
            } => {
                if let Some(client) = self.owner(tag, socket) {
                    self.dispatch(Input::Writable { client, left });
                }
            }
            // There is no listener, closed sockets are already released, and a wakeup needs no
            // action.
            Event::Accepted { .. }
            | Event::AcceptFailed { .. }
            | Event::Closed { .. }
            | Event::Woken => {}
        }
    }

    fn owner(&mut self, tag: u64, socket: SocketKey) -> Option<ClientNumber> {
        self.state.sockets.owner(tag, socket)
    }

    /// Marks a client as readable, and queues it unless it is paused. `ended` reports a hang-up or an error.
    pub(super) fn readable(&mut self, client: ClientNumber, ended: bool) {
        let slot = self.state.sockets.slot(client);
        slot.readable = true;
        slot.ended |= ended;
        if !slot.paused || slot.closing {
            self.queue(client);
        }
    }
}
