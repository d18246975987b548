//! The end of a shard.

use shard_engine::Input;
use tracing::{info, warn};
use wire_message::Instant;

use super::Shard;
use crate::links::Link;
use crate::stop::Command;

/// A shard that is about to end.
#[derive(Debug)]
pub(super) struct Leaving {
    deadline: Instant,
    /// The engine has told all clients, and its outputs are out.
    engine_left: bool,
    /// This shard has been counted among those that have nothing more to say.
    counted: bool,
    /// And among those whose clients have gone.
    clients_gone: bool,
}

impl Shard {
    /// Follows the process's command.
    pub(super) fn take_leave(&mut self) {
        if self.is_told_to_leave() {
            let deadline = self.state.now + self.grace;
            self.state.leaving = Some(Leaving {
                deadline,
                engine_left: false,
                counted: false,
                clients_gone: false,
            });
            self.driver.close_listeners();
            for listener in self.quic.iter_mut() {
                listener.endpoint.take_leave();
            }
            self.tell(Input::Stop);
            self.state.lingering.hurry(self.state.now);
            self.state.leaving_clients.hurry(self.state.now);
        }
        let Some(leaving) = &mut self.state.leaving else {
            return;
        };
        if leaving.engine_left && !leaving.counted && self.state.connections.len() == 0 {
            leaving.counted = true;
            self.ending.finish();
            self.wake_all();
        }
    }

    fn wake_all(&mut self) {
        for link in &self.links {
            self.driver.wake_peer(link.peer_id);
        }
    }

    /// Counts this shard among those whose clients have gone, once no other can hand it any more.
    fn see_clients_gone(&mut self) {
        let state = &mut self.state;
        let are_gone = self.ending.finished() > self.links.len()
            && self.links.iter().all(Link::is_empty)
            && state.connections.len() == 0
            && state.lingering.is_empty()
            && state.leaving_clients.is_empty();
        if are_gone
            && let Some(leaving) = &mut state.leaving
            && !leaving.clients_gone
        {
            leaving.clients_gone = true;
            self.ending.clients_gone();
            self.wake_all();
        }
    }

    /// Whether the command to leave has come and nothing was done about it.
    pub(super) fn is_told_to_leave(&self) -> bool {
        self.state.leaving.is_none() && self.ending.command() != Command::Run
    }

    pub(super) fn engine_left(&mut self) {
        if let Some(leaving) = &mut self.state.leaving {
            leaving.engine_left = true;
        }
    }

    pub(super) fn leave_deadline(&self) -> Option<Instant> {
        self.state.leaving.as_ref().map(|leaving| leaving.deadline)
    }

    /// Whether the turns are over. A shard that is done goes on for the others: they may still have wills for its
    /// sessions, and clients whose datagrams come to its socket.
    pub(super) fn left(&mut self) -> bool {
        if self.ending.command() == Command::Halt {
            warn!(
                code = "shard_halted",
                shard = self.id.0,
                "Shard stopped immediately"
            );
            return true;
        }
        let Some(leaving) = &self.state.leaving else {
            return false;
        };
        if self.state.now >= leaving.deadline {
            warn!(
                code = "shard_stopped_late",
                shard = self.id.0,
                connections = self.driver.sockets(),
                "Shard stopped at the end of the grace period, before it had finished"
            );
            return true;
        }
        self.see_clients_gone();
        let over = self.ending.without_clients() > self.links.len();
        if over {
            info!(code = "shard_stopped", shard = self.id.0, "Stopped");
        }
        over
    }
}
