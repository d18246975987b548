//! Applies the decisions of [`crate::read_batching`] to the driver.

use shard_engine::ConnectionKey;
use shard_uring::SocketKey;

use super::Shard;
use super::feed::Source;
use crate::read_batching::{InputKind, Pace};

impl Shard {
    /// Starts or stops batching, and polls the slow clients if their tick has come.
    pub(super) fn poll_tick(&mut self) {
        let (ticks, now) = (&mut self.state.ticks, self.state.now);
        ticks.adapt(now);
        self.driver
            .hold_batch_set(ticks.is_batching() && self.state.stopping.is_none());
        if ticks.next_tick().is_some_and(|due| due <= now) && self.driver.poll_batch_set() {
            ticks.advance(now);
            self.mailbox.turns().count_read_batch();
            // Fast clients leave again with their next read.
            let indices = ticks.take_joining(self.state.connections.indices().end);
            for socket in indices.filter_map(|it| self.state.connections.socket_at(it)) {
                self.driver.join_batch_set(socket);
            }
        }
    }

    /// Serves the input that waits for a tick, so that a client's new connection does not overtake the end of its old one.
    pub(super) fn serve_batched(&mut self) {
        if self.state.ticks.is_batching() {
            self.driver.poll_batch_set();
            self.poll_sends();
            self.serve_ready();
        }
    }

    /// Records a client's input before the engine sees it, and decides whether its next input may wait for a tick.
    pub(super) fn record_input(&mut self, connection: ConnectionKey, source: Source) {
        let state = &mut self.state;
        let io = state.connections.get_mut(connection);
        let Some(io) = io.filter(|io| io.socket != SocketKey::VOID && state.ticks.is_enabled())
        else {
            return;
        };
        let bytes = source.bytes(&state.buffer, &state.scratch.plain);
        let kind = if io.unread.is_some() || bytes.is_empty() {
            InputKind::Other
        } else {
            InputKind::of(bytes)
        };
        let is_awaited = match kind {
            InputKind::Acknowledgements => self.engine.awaits_acknowledgement(connection),
            InputKind::Receipt => self
                .engine
                .awaits_acknowledgement(connection)
                .filter(|it| *it),
            InputKind::Traffic | InputKind::Other => Some(true),
        };
        let pace =
            state
                .client_rates
                .record(connection, is_awaited, state.ticks.interval(), state.now);
        if kind == InputKind::Traffic && pace != Pace::Fast {
            state.ticks.count_message();
        }
        match pace {
            Pace::Fast => self.driver.leave_batch_set(io.socket),
            Pace::Slow if state.ticks.is_batching() => {
                self.driver.join_batch_set(io.socket);
            }
            Pace::Slow | Pace::Between => {}
        }
    }

    /// Watches a connection's socket unless it is watched. A new one is presumed to be slow.
    pub(super) fn watch(&mut self, socket: SocketKey) {
        if self.state.ticks.is_batching() {
            self.driver.watch_batched(socket);
        } else {
            self.driver.watch(socket);
        }
    }
}
