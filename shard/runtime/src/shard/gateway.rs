//! Gateways in the turn: timers and admin queries here, streams and datagrams in the submodules.
//!
//! A translator's MQTT joins the connection's unconsumed bytes and reaches the engine when the
//! connection is served. The engine's packets are staged and translated at the end of the turn.

mod candidate;
mod datagrams;
mod dtls;
mod migrate;
mod peers;
mod sink;
mod streams;

use serde_json::{Map, Value};
use shard_engine::{AdminReply, ConnectionKey, ControlOutput, ControlRequestId};
use shard_gateway::{Context, Counter, Effects, Translator};

use super::Shard;
use crate::gateway::{PeerKey, Timer};
use crate::limits::GATEWAY_TIMERS_PER_TURN_MAX;

impl Shard {
    pub(super) fn run_gateway_timers(&mut self) {
        for _ in 0..GATEWAY_TIMERS_PER_TURN_MAX {
            match self.state.gateways.timers.expired(self.state.now) {
                Some(Timer::Peer(bits)) => self.peer_timeout(PeerKey::from_bits(bits)),
                Some(Timer::Stream(bits)) => self.stream_timeout(ConnectionKey::from_bits(bits)),
                None => return,
            }
        }
    }

    /// Answers [`shard_engine::AdminQuery::Gateway`].
    pub(super) fn query_translators(
        &mut self,
        request_id: ControlRequestId,
        clients: &[Box<str>],
        command: Option<&(Box<str>, Box<str>)>,
    ) {
        let query = |translator: &mut dyn Translator, context: &mut Context<'_>| {
            let Some((name, arguments)) = command else {
                let mut fields = Map::new();
                translator.describe(&mut fields);
                return Ok(Value::from(fields).to_string());
            };
            let arguments = serde_json::from_str(arguments).unwrap_or_default();
            let answer = translator.command(name, &arguments, context);
            answer.map(|it| it.to_string()).map_err(|it| it.to_string())
        };
        let mut answers = Vec::new();
        for client in clients {
            let Some(connection) = self.engine.connection_of_client(client) else {
                continue;
            };
            let peer = self.state.gateways.by_connection.get_mut(connection);
            let answer = match peer.copied() {
                Some(peer) => self.call_peer(peer, query),
                None => self.call_stream(connection, query),
            };
            self.seal(connection);
            answers.extend(answer.map(|answer| (client.clone(), answer)));
        }
        let reply = AdminReply::Gateway(answers);
        let output = ControlOutput::Reply {
            id: request_id,
            reply,
        };
        self.mailbox.send(Box::new(output));
    }

    /// Appends a translator's packets to the connection's unconsumed input, and queues the connection.
    fn pass_mqtt(&mut self, connection: ConnectionKey, packets: &[u8]) {
        if let Some(io) = self.state.connections.get_mut(connection)
            && !packets.is_empty()
        {
            io.unread
                .get_or_insert_default()
                .append(packets, usize::MAX);
            io.refeed = !io.paused;
            self.requeue(connection);
        }
    }

    fn count(&self, gateway: usize, counter: Counter, amount: usize) {
        self.mailbox.turns().count_gateway(gateway, counter, amount);
    }

    /// Increments the counters listed in `effects`, and keeps its buffers for the next call.
    fn recycle(&mut self, gateway: usize, mut effects: Effects) {
        for counter in &effects.counted {
            self.count(gateway, *counter, 1);
        }
        effects.clear();
        self.state.gateways.effects = effects;
    }
}
