//! Graceful shutdown of a shard.

use core::mem::replace;

use shard_engine::Input;
use tracing::{info, warn};
use wire_message::Instant;

use super::Shard;
use crate::rings::PeerRings;
use crate::stop::Command;

/// The progress of a shard's shutdown.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is reported once")]
pub(super) struct Stopping {
    /// A grace period after the last progress of any shard.
    deadline: Instant,
    /// The progress of all shards, as last seen.
    progress: u64,
    /// The engine's progress and the lowest number of sockets, as last reported.
    own_progress: (u64, usize),
    /// The shard has reported that its wills are published.
    reported_wills: bool,
    /// The engine has disconnected all clients, and its outputs have been performed.
    engine_stopped: bool,
    /// The shard has reported that it has no more messages for other shards.
    reported_finished: bool,
    /// The shard has reported that all its connections are closed.
    clients_gone: bool,
}

impl Shard {
    /// Whether a shutdown has been requested.
    pub(super) fn is_stopping(&self) -> bool {
        self.shutdown.command() != Command::Run
    }

    /// Starts or advances the shutdown.
    pub(super) fn poll_shutdown(&mut self) {
        if self.should_begin_shutdown() {
            let deadline = self.state.now + self.grace;
            self.state.stopping = Some(Stopping {
                deadline,
                progress: 0,
                own_progress: (0, usize::MAX),
                reported_wills: false,
                engine_stopped: false,
                reported_finished: false,
                clients_gone: false,
            });
            self.driver.close_listeners();
            self.engine.hold_stop(self.grace / 2);
            self.handle_input(Input::Stop);
            self.state.lingering.shorten_deadlines(self.state.now);
            self.state
                .lingering_clients
                .shorten_deadlines(self.state.now);
        }
        if self.state.stopping.is_some() {
            self.advance_shutdown();
        }
    }

    /// Exchanges progress with the other shards.
    fn advance_shutdown(&mut self) {
        let Some(stopping) = &mut self.state.stopping else {
            return;
        };
        let sockets = self.driver.sockets().min(stopping.own_progress.1);
        let own = (self.engine.stop_progress(), sockets);
        if replace(&mut stopping.own_progress, own) != own {
            self.shutdown.count_progress();
        }
        let progress = self.shutdown.progress();
        if replace(&mut stopping.progress, progress) != progress {
            stopping.deadline = self.clock.now() + self.grace;
        }
        if self.engine.has_published_wills() && !replace(&mut stopping.reported_wills, true) {
            self.shutdown.wills_published();
        }
        let has_all_wills = self.shutdown.without_wills() > self.rings.len()
            && self.rings.iter().all(PeerRings::is_empty);
        // A shard that hangs must not keep the others from disconnecting their clients.
        if has_all_wills || self.state.now + self.grace / 4 >= stopping.deadline {
            self.engine.release_stop();
        }
        if stopping.engine_stopped
            && !stopping.reported_finished
            && self.state.connections.len() == 0
        {
            stopping.reported_finished = true;
            self.shutdown.finish();
            self.wake_all();
        }
    }

    fn wake_all(&mut self) {
        for rings in self.rings.iter() {
            self.driver.wake_peer(rings.peer_id);
        }
    }

    /// Reports this shard as drained once all its connections are closed and no further handover can arrive.
    fn report_if_drained(&mut self) {
        let state = &mut self.state;
        let are_gone = self.shutdown.finished() > self.rings.len()
            && self.rings.iter().all(PeerRings::is_empty)
            && state.connections.len() == 0
            && state.lingering.is_empty()
            && state.lingering_clients.is_empty();
        if are_gone
            && let Some(stopping) = &mut state.stopping
            && !stopping.clients_gone
        {
            stopping.clients_gone = true;
            self.shutdown.clients_gone();
            self.wake_all();
        }
    }

    /// Whether shutdown was requested and this shard has not started it.
    pub(super) fn should_begin_shutdown(&self) -> bool {
        self.state.stopping.is_none() && self.shutdown.command() != Command::Run
    }

    pub(super) fn engine_stopped(&mut self) {
        if let Some(stopping) = &mut self.state.stopping {
            stopping.engine_stopped = true;
        }
    }

    pub(super) fn shutdown_deadline(&self) -> Option<Instant> {
        self.state
            .stopping
            .as_ref()
            .map(|stopping| stopping.deadline)
    }

    /// Whether the event loop should end. A drained shard keeps running until all shards are drained: they may still
    /// publish wills to its sessions, or have clients whose datagrams arrive on its socket.
    pub(super) fn should_exit(&mut self) -> bool {
        if self.shutdown.command() == Command::Halt {
            warn!(
                code = "shard_halted",
                shard = self.id.0,
                "Shard stopped immediately"
            );
            return true;
        }
        let Some(stopping) = &self.state.stopping else {
            return false;
        };
        if self.state.now >= stopping.deadline {
            warn!(
                code = "shard_stopped_late",
                shard = self.id.0,
                connections = self.driver.sockets(),
                "Shard stopped at the end of the grace period, before it had finished"
            );
            return true;
        }
        self.report_if_drained();
        let is_done = self.shutdown.without_clients() > self.rings.len();
        if is_done {
            info!(code = "shard_stopped", shard = self.id.0, "Stopped");
        }
        is_done
    }
}
