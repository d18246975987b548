//! What a queue needs from other shards: storing its dead letters, and refusing its publishers.

use std::sync::Arc;

use shard_topics::SessionIndex;

use crate::engine::Engine;
use crate::interface::{Outputs, StreamBody, StreamRpc, StreamStats};
use crate::settings::{dead_letter_name, dead_letter_owner};
use crate::streams::FullQueues;

impl Engine {
    /// Announces whether a queue that this shard leads is full, and sends its exhausted messages on.
    pub(super) fn run_queue(&mut self, index: SessionIndex, out: &mut Outputs) -> Option<()> {
        let leader = self.clients.streams.leaders.at(index)?;
        let (name, head) = (Arc::clone(&leader.name), leader.log.head);
        if let Some((id, records)) = leader.poll_transfer(|| self.rng.next() | 1, self.clients.now)
        {
            self.ask_leader(
                dead_letter_name(&name),
                id,
                StreamBody::Append(records),
                out,
            );
        }
        self.note_depth(&name, (head.messages, head.bytes), out)
    }

    /// Ends outdated blocks, and asks the leaders on other nodes whether their queues are full.
    pub(super) fn watch_full_queues(&mut self, out: &mut Outputs) {
        let pressure = self.clients.store.journal().pressure();
        let streams = &mut *self.clients.streams;
        for notice in streams.full.retain(&streams.catalog, pressure) {
            self.backpressure_handler().announce_block(&notice, out);
        }
        let streams = &*self.clients.streams;
        let remote = streams.catalog.names().filter(|name| {
            streams
                .catalog
                .find(name)
                .is_some_and(|it| FullQueues::is_watched(it, pressure))
                && streams.leaders.find(name).is_none()
                && self.stream_home(name).0 == self.info.shard
        });
        for name in remote.cloned().collect::<Vec<_>>() {
            self.ask_leader(name, FullQueues::REQUESTER, StreamBody::Stats, out);
        }
    }

    /// Takes a report if it answers one of the requests above.
    pub(super) fn handle_queue_report(
        &mut self,
        name: &str,
        requester: u64,
        stats: &StreamStats,
        out: &mut Outputs,
    ) -> Option<()> {
        if requester == FullQueues::REQUESTER {
            return self.note_depth(name, (stats.messages, stats.bytes), out);
        }
        let leaders = &mut self.clients.streams.leaders;
        let index = leaders.find(dead_letter_owner(name)?)?;
        leaders.at(index)?.confirm_transfer(requester);
        self.wake_stream(index);
        Some(())
    }

    fn note_depth(&mut self, name: &str, depth: (u64, u64), out: &mut Outputs) -> Option<()> {
        let pressure = self.clients.store.journal().pressure();
        let streams = &mut *self.clients.streams;
        let notice = streams
            .full
            .update(streams.catalog.find(name)?, depth, pressure)?;
        self.backpressure_handler().announce_block(&notice, out);
        Some(())
    }

    fn ask_leader(&mut self, name: Arc<str>, requester: u64, body: StreamBody, out: &mut Outputs) {
        let rpc = StreamRpc {
            name,
            shard: self.info.shard,
            requester,
            sequence: 0,
            body,
        };
        self.route_stream_rpc(None, rpc, out);
    }
}
