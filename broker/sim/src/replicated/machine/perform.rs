//! Execution of engine outputs.

use cluster_link::Peer;
use shard_engine::{ControlOutput, Input, Output, RuleReport};
use wire_message::{Instant, ShardId};

use super::{Item, Machine};

impl Machine {
    pub(super) fn deliver(&mut self, from: ShardId, to: ShardId, item: Item, now: Instant) {
        match item {
            Item::Handover(handover, connection_id) => {
                let key = self.engines[to.index()].accept_handover(&handover, now);
                if let Some(state) = self.client_sockets.get_mut(&connection_id) {
                    state.location = Some((to, key));
                    self.keys.insert((to, key), connection_id);
                    self.read(connection_id, now);
                } else {
                    self.input(to, Input::Closed { connection: key }, now);
                }
            }
            Item::Answer(answer) => self.input(to, Input::Answer { from, answer }, now),
            Item::Durable(through) => self.input(to, Input::Durable { from, through }, now),
            Item::Entry(entry) => self.input(to, Input::Entry { from, entry }, now),
            Item::Store(event) => self.input(to, Input::Store(event), now),
        }
    }

    pub(super) fn perform(&mut self, shard: ShardId, now: Instant) {
        self.engines[shard.index()].divert_proxied(&mut self.out);
        let mut out = core::mem::take(&mut self.out);
        let mut resumed = Vec::new();
        for action in out.actions.drain(..) {
            if let Output::Resume { connection } = action {
                resumed.extend(self.keys.get(&(shard, connection)).copied());
            } else {
                self.perform_one(shard, action, &out.bytes);
            }
        }
        out.bytes.clear();
        self.out = out;
        for (shard, sent) in core::mem::take(&mut self.send_completions) {
            self.input(shard, sent, now);
        }
        for connection_id in resumed {
            if let Some(state) = self.client_sockets.get_mut(&connection_id) {
                state.is_paused = false;
            }
            self.read(connection_id, now);
        }
    }

    fn perform_one(&mut self, shard: ShardId, action: Output, bytes: &[u8]) {
        match action {
            Output::Answer { to, answer } => {
                self.rings.push_back((shard, to, Item::Answer(answer)));
            }
            Output::Ask(request, read) => self.store.ask(shard, request, read),
            Output::Close { connection, .. } => {
                let connection_id = self.keys.remove(&(shard, connection));
                if let Some(state) = connection_id
                    .and_then(|connection_id| self.client_sockets.get_mut(&connection_id))
                {
                    (state.location, state.is_closed) = (None, true);
                }
            }
            Output::Control(output) => {
                if let ControlOutput::Rule(RuleReport::Buffers(event)) = *output {
                    self.buffer_events.push(event);
                }
            }
            Output::Resume { .. } => {}
            Output::Durable { to, through } => {
                self.rings.push_back((shard, to, Item::Durable(through)));
            }
            Output::HandOver {
                connection,
                to,
                handover,
            } => {
                if let Some(connection_id) = self.keys.remove(&(shard, connection)) {
                    if let Some(state) = self.client_sockets.get_mut(&connection_id) {
                        state.location = None;
                    }
                    self.rings
                        .push_back((shard, to, Item::Handover(handover, connection_id)));
                }
            }
            Output::Push { to, entry } => match to.index().checked_sub(self.engines.len()) {
                Some(peer) => {
                    let peer = Peer(u8::try_from(peer).expect("the node count fits in a byte"));
                    self.remote_entries.push((shard, peer, entry));
                }
                None => self.rings.push_back((shard, to, Item::Entry(entry))),
            },
            Output::Send {
                connection,
                range,
                packet_id,
            } => {
                let mut copy = bytes[range.start as usize..range.end as usize].to_vec();
                if let Some((at, id)) = packet_id {
                    let at = at as usize;
                    copy[at..at + 2].copy_from_slice(&id.value().to_be_bytes());
                }
                self.sent(shard, connection, &copy);
            }
            Output::SendPayload {
                connection,
                message,
            } => self.sent(shard, connection, message.payload()),
            Output::Store(batch) => {
                self.unsynced
                    .push((shard, batch.sequence, batch.operations.clone()));
                let taken = self.store.submit(shard, batch);
                taken.expect("the engine counts the room");
            }
        }
    }

    /// Delivers bytes to a client without backpressure.
    fn sent(&mut self, shard: ShardId, connection: shard_engine::ConnectionKey, bytes: &[u8]) {
        let connection_id = self.keys.get(&(shard, connection));
        if let Some(state) =
            connection_id.and_then(|connection_id| self.client_sockets.get_mut(connection_id))
        {
            state.sent.extend_from_slice(bytes);
        }
        let bytes = u32::try_from(bytes.len()).expect("packets are short");
        self.send_completions
            .push((shard, Input::Sent { connection, bytes }));
    }
}
