//! Performing an engine's outputs, as a driver does.

use shard_engine::{ConnectionKey, ControlOutput, Input, Output, RingMessage};

use super::{Broker, Item, shard_id};

impl Broker {
    pub(super) fn perform(&mut self, shard: usize) {
        self.engines[shard].divert_proxied(&mut self.out);
        let mut out = std::mem::take(&mut self.out);
        let mut resumed = Vec::new();
        let pushes = out
            .actions
            .iter()
            .filter(|it| matches!(it, Output::Push { .. }));
        self.entries += pushes.count();
        for action in out.actions.drain(..) {
            self.perform_one(shard, action, &out.bytes, &mut resumed);
        }
        out.bytes.clear();
        self.out = out;
        // Like a driver, report completions after all outputs, because they can cause more.
        for (connection, bytes) in std::mem::take(&mut self.sent) {
            let input = Input::Sent { connection, bytes };
            self.engines[shard].handle_input(input, self.now, &mut self.out);
        }
        if !self.out.is_empty() {
            self.perform(shard);
        }
        for client in resumed {
            self.peers[client].paused = false;
            self.read(client);
        }
    }

    fn perform_one(
        &mut self,
        shard: usize,
        output: Output,
        bytes: &[u8],
        resumed: &mut Vec<usize>,
    ) {
        let from = shard_id(shard);
        match output {
            Output::Ask(request, read) => {
                let store = self.store.as_mut().expect("asked without a store");
                store.ask(from, request, read);
            }
            Output::Durable { to, through } => {
                let input = Input::Durable { from, through };
                self.rings.push_back((to, Item::Input(input)));
            }
            Output::Store(batch) => {
                let store = self.store.as_mut().expect("written without a store");
                let submitted = store.submit(from, batch);
                submitted.expect("the engine counts the room");
            }
            Output::Answer { to, answer } => {
                let input = Input::Answer { from, answer };
                self.rings.push_back((to, Item::Input(input)));
            }
            Output::Close { connection, .. } => {
                let client = self.connections.remove(&(shard, connection));
                let client = client.expect("an open connection");
                self.peers[client].closed = true;
                self.peers[client].location = None;
            }
            Output::Control(output) => self.record_control(*output),
            Output::HandOver {
                connection,
                to,
                handover,
            } => {
                let client = self.connections.remove(&(shard, connection));
                let client = client.expect("an open connection");
                self.peers[client].location = None;
                self.rings
                    .push_back((to, Item::Handover(*handover, client)));
            }
            Output::Push { to, entry } if to.index() >= self.engines.len() => {
                let node = to.index() - self.engines.len();
                self.remote_entries.push((shard, node, entry));
            }
            Output::Push { to, entry } => {
                self.raw_batches += usize::from(matches!(entry, RingMessage::Packets(_)));
                let input = Input::Entry { from, entry };
                self.rings.push_back((to, Item::Input(input)));
            }
            Output::Resume { connection } => resumed.push(self.connections[&(shard, connection)]),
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
            } => {
                self.sent(shard, connection, message.payload());
            }
        }
    }

    /// Records an output for the control plane.
    fn record_control(&mut self, output: ControlOutput) {
        if let ControlOutput::Denied(denial) = output {
            self.denials.push(*denial);
        } else if let ControlOutput::DeniedMore(count) = output {
            self.denials_suppressed += count;
        } else if !matches!(output, ControlOutput::Replaced(_)) {
            self.control.push(output);
        }
    }

    fn sent(&mut self, shard: usize, connection: ConnectionKey, bytes: &[u8]) {
        let client = self.connections[&(shard, connection)];
        self.peers[client].received.extend_from_slice(bytes);
        let bytes = u32::try_from(bytes.len()).expect("short");
        self.sent.push((connection, bytes));
        self.sends += 1;
    }
}
