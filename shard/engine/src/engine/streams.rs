//! The engine's side of streams and queues: scheduling their work, and carrying requests and replies.

mod leaders;
mod lifecycle;
mod queues;
mod readers;

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_replication::{Endpoint, MalformedFrame, PartitionId};
use store_model::{StreamPosition, stream_client};
use wire_message::{Instant, ShardId};

use super::Engine;
use crate::clients::TimerId;
use crate::interface::{
    AdminReply, ControlOutput, ControlRequestId, Fetch, Outputs, RingMessage, StreamBody,
    StreamQuery, StreamReply, StreamRpc,
};
use crate::settings::StreamDefinition;
use crate::streams::limits::{HEARTBEAT, QUERIES_MAX, QUERY_TIMEOUT, TICK};
use crate::streams::{Catalog, Requester};

impl Engine {
    /// Takes the declarations in the settings. Missing streams are created after recovery, by the first tick.
    pub(super) fn declare_initial_streams(&mut self, now: Instant) {
        if self.info.store.is_some() && !self.clients.settings.streams.is_empty() {
            self.clients.streams.catalog =
                Catalog::new(&self.clients.settings.streams, self.info.seed);
            self.arm_streams(now);
        }
    }

    pub(super) fn declare_streams(
        &mut self,
        definitions: &[StreamDefinition],
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.info.store.is_none() {
            return;
        }
        self.clients.streams.catalog = Catalog::new(definitions, self.info.seed);
        self.update_tapped_topics();
        self.reconcile_streams(out);
        self.convert_groups(false, out);
        self.watch_full_queues(out);
        // Workers keep their shared subscription until the queue stores what they would miss.
        self.clients.streams.convert_at = Some(now + HEARTBEAT);
        self.wake_streams();
    }

    /// Has [`Self::run_streams`] called at the end of this call.
    pub(super) fn wake_streams(&mut self) {
        if !core::mem::replace(&mut self.clients.streams.is_awake, true) {
            self.internal.wake_streams();
            self.arm_streams(self.clients.now + TICK);
        }
    }

    fn arm_streams(&mut self, at: Instant) {
        if !core::mem::replace(&mut self.clients.streams.is_ticking, true) {
            self.clients.timers.schedule(at, TimerId::Streams);
        }
    }

    #[inline(never)]
    pub(super) fn run_streams(&mut self, now: Instant, out: &mut Outputs) {
        self.clients.streams.is_awake = false;
        while let Some(index) = self.clients.streams.leaders.next_due() {
            self.run_leader(index, now, out);
            let leaders = &mut self.clients.streams.leaders;
            leaders.count_discards(index, &mut self.clients.counters);
        }
        self.run_readers(now, out);
    }

    #[inline(never)]
    pub(super) fn tick_streams(&mut self, now: Instant, out: &mut Outputs) {
        self.reconcile_streams(out);
        if self
            .clients
            .streams
            .convert_at
            .take_if(|at| *at <= now)
            .is_some()
        {
            self.convert_groups(true, out);
        }
        self.watch_full_queues(out);
        let streams = &mut *self.clients.streams;
        let mut is_used = streams.readers.tick(now) || streams.catalog.names().next().is_some();
        for index in streams.leaders.indices() {
            if let Some(leader) = streams.leaders.touch(index) {
                leader.tick(now, &mut self.clients.store);
                is_used = true;
            }
        }
        for (requester, (_, deadline, rpc)) in streams.queries.clone() {
            is_used = true;
            if now >= deadline {
                self.finish_stream_query(requester, StreamReply::Unavailable, out);
            } else if rpc.body != StreamBody::Purge {
                self.route_stream_rpc(None, rpc, out);
            }
        }
        for (name, requester, body) in self.clients.streams.readers.report_offline(now) {
            let rpc = StreamRpc {
                name,
                shard: self.info.shard,
                requester,
                sequence: 0,
                body,
            };
            self.route_stream_rpc(None, rpc, out);
        }
        self.clients.streams.is_ticking = is_used;
        if is_used {
            self.clients.timers.schedule(now + TICK, TimerId::Streams);
            self.wake_streams();
        }
    }

    /// Forwards an admin query to the stream's leader. Returns the reply if it is refused.
    pub(super) fn query_stream(
        &mut self,
        id: ControlRequestId,
        name: Arc<str>,
        query: StreamQuery,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let streams = &mut self.clients.streams;
        let is_known = if matches!(query, StreamQuery::Command(_)) {
            self.info.store.is_some()
        } else {
            streams.catalog.find(&name).is_some()
        };
        if !is_known {
            return Some(AdminReply::Stream(Box::new(StreamReply::Unknown)));
        }
        if streams.queries.len() >= QUERIES_MAX {
            return Some(AdminReply::Stream(Box::new(StreamReply::Unavailable)));
        }
        let body = match query {
            StreamQuery::Purge => StreamBody::Purge,
            StreamQuery::Read {
                start,
                filter,
                count,
            } => StreamBody::Fetch(Fetch {
                position: StreamPosition { id: 0, start },
                filter,
                count: count.max(1),
                delivered: None,
            }),
            StreamQuery::Append(records) => StreamBody::Append(records),
            StreamQuery::Settle(id, offsets) => StreamBody::Settle(id, offsets),
            StreamQuery::Stats => StreamBody::Stats,
            StreamQuery::Command(command) => StreamBody::Command(command),
        };
        let rpc = StreamRpc {
            name,
            shard: self.info.shard,
            requester: self.rng.next(),
            sequence: 0,
            body,
        };
        streams.queries.insert(
            rpc.requester,
            (id, self.clients.now + QUERY_TIMEOUT, rpc.clone()),
        );
        self.arm_streams(self.clients.now + TICK);
        self.route_stream_rpc(None, rpc, out);
        None
    }

    fn finish_stream_query(&mut self, requester: u64, reply: StreamReply, out: &mut Outputs) {
        if let Some((id, ..)) = self.clients.streams.queries.remove(&requester) {
            out.control(ControlOutput::Reply {
                id,
                reply: AdminReply::Stream(Box::new(reply)),
            });
        }
    }

    /// Handles a request or reply, or passes it on. Between nodes it travels on the channel of the stream's partition.
    #[inline(never)]
    pub(super) fn route_stream_rpc(
        &mut self,
        channel: Option<Endpoint>,
        rpc: StreamRpc,
        out: &mut Outputs,
    ) {
        let is_reply = matches!(
            rpc.body,
            StreamBody::Description(_) | StreamBody::Page(_) | StreamBody::Report(_)
        );
        let from = Requester {
            channel,
            shard: rpc.shard,
            id: rpc.requester,
        };
        if let StreamBody::Command(command) = rpc.body
            && self.leads_stream(&rpc.name)
            && let Some(reply) = self.command_stream(&rpc.name, command, out)
        {
            return self.send_stream_reply(rpc.name, (from, 0, reply), out);
        }
        if !is_reply && let Some(index) = self.clients.streams.leaders.find(&rpc.name) {
            if rpc.body == StreamBody::Purge {
                self.purge_stream(index);
                // It can adopt other immutable fields only before its next message.
                self.reconcile_stream(index, out);
            }
            if let Some(leader) = self.clients.streams.leaders.touch(index) {
                leader.handle(
                    (from, rpc.sequence),
                    rpc.body,
                    self.clients.now,
                    &mut self.clients.store,
                );
            }
            return self.wake_streams();
        }
        let to = if is_reply {
            rpc.shard
        } else {
            self.stream_home(&rpc.name).0
        };
        if !is_reply && channel.is_some() || to.index() >= self.info.shards {
            // The requester repeats it, to the leader that its map names by then.
        } else if to != self.info.shard {
            self.rings.push(to, RingMessage::Stream(Box::new(rpc)), out);
        } else if let StreamBody::Report(stats) = rpc.body {
            self.handle_queue_report(&rpc.name, rpc.requester, &stats, out);
            self.finish_stream_query(rpc.requester, StreamReply::Stats(stats), out);
        } else if let StreamBody::Description(stored) = rpc.body {
            self.finish_stream_query(rpc.requester, StreamReply::Stored(stored), out);
        } else if let StreamBody::Page(page) = rpc.body {
            match self.clients.streams.readers.touch(rpc.requester) {
                Some(reader) => reader.handle_page(rpc.sequence, page),
                None => self.finish_stream_query(rpc.requester, StreamReply::Page(page), out),
            }
            self.wake_streams();
        } else {
            self.send_to_node(None, &rpc);
        }
    }

    /// The shard of a stream on this node, and its partition in a cluster.
    pub(crate) fn stream_home(&self, name: &str) -> (ShardId, Option<PartitionId>) {
        let (client, info) = (stream_client(name), &self.info);
        match self.cluster.partition_of(client.as_str()) {
            Some(partition) => (partition.shard(info.shards), Some(partition)),
            None => (
                self.clients
                    .settings
                    .placement()
                    .home(client.as_str(), info.shards, info.seed),
                None,
            ),
        }
    }

    /// Whether this shard would have loaded the stream if it were stored.
    pub(crate) fn leads_stream(&self, name: &str) -> bool {
        let (shard, partition) = self.stream_home(name);
        shard == self.info.shard && self.cluster.serves_partition(partition.map(|it| it.0))
    }

    pub(super) fn unload_streams(&mut self, lost: &BTreeSet<PartitionId>, out: &mut Outputs) {
        for index in self.clients.streams.leaders.indices() {
            let partition = self
                .clients
                .streams
                .leaders
                .at(index)
                .and_then(|it| it.log.number.partition());
            if partition.is_some_and(|it| lost.contains(&PartitionId(it))) {
                self.unload_stream(index, out);
            }
        }
    }

    pub(super) fn stream_frame(
        &mut self,
        from: Endpoint,
        frame: &[u8],
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        let rpc = StreamRpc::decode(frame, self.info.clock).ok_or(MalformedFrame)?;
        self.route_stream_rpc(Some(from), rpc, out);
        Ok(())
    }
}
